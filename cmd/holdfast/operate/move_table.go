package operate

// MoveCmd is "holdfast cluster move".
type MoveCmd struct {
	Client  Flags    `embed:""`
	Streams []string `arg:"" optional:"" sep:"none" name:"stream" help:"Streams to move. A job queue moves with its dead-letter stream and its history stream."`
	To      uint32   `required:"" once:"" placeholder:"GROUP" help:"Group that takes the streams."`
	Account string   `help:"Account of the streams, if several accounts have a stream of that name."`
	All     bool     `help:"Move all streams of the group in --from."`
	From    uint32   `once:"" placeholder:"GROUP" help:"Group to empty, with --all."`
	NoWait  bool     `help:"Return once the first move has begun. One move takes up to 64 streams of one group and account."`
}
