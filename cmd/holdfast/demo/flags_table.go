package demo

import "time"

// Cmd is "holdfast demo".
type Cmd struct {
	Duration   time.Duration `default:"45s" help:"How long to publish; two leaders are killed in this time."`
	Publishers int           `default:"8" help:"Publishers; half of them give their messages a Nats-Msg-Id."`
	Dir        string        `placeholder:"DIR" help:"Where the nodes keep their data and logs; kept afterwards (default: a temporary directory, removed unless something is lost)."`
	Profile    string        `default:"lan" help:"Raft timeouts of the nodes: lan or fast."`
}

// LocalCmd is "holdfast cluster local".
type LocalCmd struct {
	Dir    string `default:"./data/cluster" help:"Where the nodes keep their data and logs."`
	Nodes  int    `default:"3" help:"How many nodes to run, 3 to 9."`
	Copies string `default:"all" enum:"all,3,5" help:"How many nodes store each stream: all, 3 or 5. With a number, the nodes are in three zones."`
}
