package main

import "time"

// Config is the command line.
type Config struct {
	Rounds   int           `default:"3" env:"ROUNDS" help:"Rounds; every value is a median over them."`
	Scale    float64       `default:"1" env:"SCALE" help:"Factor on the size of every measurement: its length or its number of messages."`
	Duration time.Duration `default:"6s" help:"Length of a timed measurement at scale 1; some works take half of it."`
	Nodes    []int         `default:"3" help:"Sizes of the systems: 1, 3 or both."`
	Work     []string      `placeholder:"NAME,…" help:"Only these works (default: all)."`
	Systems  []kind        `enum:"holdfast,always,default" placeholder:"NAME,…" help:"Only these of ${enum} (default: all)."`

	Out    string `env:"OUT" placeholder:"FILE" help:"Also write the report there."`
	JSON   string `name:"json" placeholder:"FILE" help:"Write every measurement there, one JSON object a line."`
	Chart  string `placeholder:"FILE" help:"Write the chart of the three-node ratios there, as SVG."`
	Update string `placeholder:"FILE" help:"Replace the report between the markers of this document, and the chart beside it."`
	Resume string `placeholder:"FILE" help:"Save each finished round in this file, and do not measure the rounds that it has."`

	Root         string   `default:"." type:"existingdir" help:"Directory of the module."`
	Dir          string   `placeholder:"DIR" help:"Where servers keep their files, for the time of the run (default: bin of the module)."`
	HoldfastArgs []string `name:"holdfast-arg" sep:"none" placeholder:"FLAG" help:"Flag of holdfast serve, repeatable."`
}

// failoverConfig is the command line of the failover benchmark.
type failoverConfig struct {
	reportConfig

	Transfers uint     `default:"20" help:"Planned leadership transfers."`
	Restarts  uint     `default:"5" help:"Rolling restarts; each restarts all three nodes in turn."`
	Kills     uint     `default:"10" help:"Kills of the leader."`
	Stalls    uint     `default:"3" help:"Disk stalls of each kind. They need root."`
	Events    []string `enum:"transfer,restart,kill,leader-1.5s,all-1.5s,leader-5s,all-5s,leader-hang" placeholder:"NAME,…" help:"Only these of ${enum} (default: all)."`
	Systems   []kind   `default:"holdfast,default" enum:"holdfast,default,always" help:"Systems: holdfast, default (JetStream), always (JetStream with sync_interval always). Disk stalls use always in place of default."`
}

// routineConfig is the command line of the check of running jobs.
type routineConfig struct {
	reportConfig

	Deploys   uint          `default:"20" help:"Worker deploys; each drains and replaces every worker."`
	Kills     uint          `default:"5" help:"Kills of the leader; each makes the run longer by one ack_wait."`
	Restarts  uint          `default:"2" help:"Rolling restarts; each restarts all three nodes in turn."`
	Stalls    uint          `default:"10" help:"Disk stalls of 1.5 s. They need root."`
	Workers   uint          `default:"50" help:"Workers; the rate of jobs grows with them."`
	Kinds     []string      `default:"consume,library" enum:"consume,package,command,library" help:"Kinds of workers. consume (nats.go), package (ingress/worker) and command (holdfast work) share a queue; library (clients/go) has its own cluster."`
	AckWait   time.Duration `default:"30s" help:"The consumer's ack_wait."`
	Seed      uint64        `default:"1" help:"Seed of the jobs' lengths."`
	JetStream bool          `name:"jetstream" default:"true" negatable:"" help:"Run JetStream too, for comparison."`
	Holdfast  string        `type:"existingfile" placeholder:"FILE" help:"Test this binary instead of a new build."`
}

// noisyConfig is the command line of the noisy-neighbour benchmark.
type noisyConfig struct {
	resumableConfig

	Messages []int    `default:"300000,3000000" help:"Sizes of the large stream."`
	Shapes   []layout `default:"few,each" enum:"few,each" help:"Subjects of the large stream: few, each (one per message)."`
	Nodes    int      `default:"3" enum:"1,3" help:"Size of the systems."`
	Only     string   `placeholder:"REGEXP" help:"Only the operations whose title matches."`
	Systems  []kind   `default:"holdfast,default" enum:"holdfast,default,always" help:"Systems: holdfast, default (JetStream), always (JetStream with sync_interval always)."`
}

// scaleConfig is the command line of the scale benchmark.
type scaleConfig struct {
	resumableConfig

	Work         []string      `default:"queues,budget,backlog,drained,ephemeral" enum:"queues,budget,backlog,drained,ephemeral" help:"What to measure."`
	Sizes        []float64     `default:"0.1,1" help:"Factors on the full sizes; each runs on a new cluster."`
	Settle       time.Duration `default:"2m" help:"How long a cluster is idle before its disk use counts."`
	JetStream    bool          `name:"jetstream" default:"true" negatable:"" help:"Measure the backlog on JetStream too."`
	HoldfastArgs []string      `name:"holdfast-arg" sep:"none" placeholder:"FLAG" help:"Flag of holdfast serve, repeatable."`
}

// growthConfig is the command line of the growth benchmark.
type growthConfig struct {
	resumableConfig

	Rounds   int           `default:"3" help:"Rounds; every value is a median over them."`
	Scale    float64       `default:"1" help:"Factor on the size of the small runs; the large ones are ten times that."`
	Duration time.Duration `default:"4s" help:"Length of a timed small run at scale 1; some works take half of it."`
	Work     []string      `placeholder:"NAME,…" help:"Only these works (default: all but latency)."`
}

// reportConfig holds the flags that those commands share.
type reportConfig struct {
	Update string `placeholder:"FILE" help:"Replace the report between the markers of this document."`
	Root   string `default:"." type:"existingdir" help:"Directory of the module."`
	Dir    string `placeholder:"DIR" help:"Where servers keep their files, for the time of the run (default: bin of the module)."`
}

// jobsConfig is the command line of the job queue benchmark.
type jobsConfig struct {
	resumableConfig

	Only    string   `placeholder:"REGEXP" help:"Only the matching tables: peers, memory, timing, cliffs, holds, tenants."`
	Backlog int      `default:"1000000" help:"Jobs in a backlog of timing and cliffs. A hundredth as many tenants are held."`
	Rounds  int      `default:"3" help:"Rounds; every rate is a median over them."`
	Budgets []string `default:"256MiB,512MiB,1GiB,default" help:"Values of --memory in the memory table."`
	Scale   float64  `default:"1" help:"Factor on the length of the timing measurements."`

	Work     []string      `group:"peers" enum:"backlog,mixed,enqueue,bulk,three,latency,stock,typescript,python,serial,delay,slots,workers,flow,backlog-2k,enqueue-2k,backlog-20k,enqueue-20k" placeholder:"NAME,…" help:"Only these rows of ${enum} (default: all)."`
	Systems  []string      `group:"peers" enum:"holdfast,river,asynq,graphile,bullmq,celery" placeholder:"NAME,…" help:"Only these of ${enum} (default: all whose programs are on PATH)."`
	Size     int           `group:"peers" default:"100000" help:"Jobs in a measurement."`
	Duration time.Duration `group:"peers" default:"3s" help:"Time limit of a measurement of enqueues. Latency is measured for half of it."`
	Profiles string        `type:"existingdir" placeholder:"DIR" help:"Write CPU and allocation profiles of Holdfast's leader there. Each covers --duration, rounded up to seconds."`
	Holdfast string        `type:"existingfile" placeholder:"FILE" help:"Measure this binary instead of a new build."`
	Baseline string        `type:"existingfile" placeholder:"FILE" help:"Also measure this binary in the table of tenants."`

	HoldfastArgs []string `name:"holdfast-arg" sep:"none" placeholder:"FLAG" help:"Flag of holdfast serve, repeatable."`
}

// resumableConfig holds the flags of the long benchmarks.
type resumableConfig struct {
	reportConfig

	Resume string `placeholder:"FILE" help:"Save each finished piece in this file, and do not measure the pieces that it has."`
}

// scaleOutConfig is the command line of the scale-out benchmark.
type scaleOutConfig struct {
	resumableConfig

	Work []string `default:"ThreeNodes,NineNodesWithThreeCopies,NineNodesWithFiveCopies,Move" enum:"ThreeNodes,NineNodesWithThreeCopies,NineNodesWithFiveCopies,Move" help:"What to measure."`
}

// clusterConfig is the command line of the cluster benchmark.
type clusterConfig struct {
	Conditions []string      `enum:"slow,jobs,leader,none,fast,16k,2ms,20ms,follower" placeholder:"NAME,…" help:"Only these of ${enum} (default: all with --baseline, else the first four)."`
	Rows       []string      `enum:"one,pausing,sync-8,sync-64,async,clients,serial,workers,backlog,workflows" placeholder:"NAME,…" help:"Only these of ${enum} (default: all). The last five are those of the condition jobs."`
	Systems    []string      `enum:"holdfast,baseline,always,river,graphile" placeholder:"NAME,…" help:"Only these of ${enum} (default: all)."`
	Rounds     int           `default:"5" help:"Rounds; every value is a median over them."`
	Duration   time.Duration `default:"800ms" help:"Length of a measurement. Backlogs grow with it."`

	Baseline     string   `type:"existingfile" placeholder:"FILE" help:"Also measure this binary of an earlier release."`
	Holdfast     string   `type:"existingfile" placeholder:"FILE" help:"Measure this binary instead of a new build."`
	HoldfastArgs []string `name:"holdfast-arg" sep:"none" placeholder:"FLAG" help:"Flag of holdfast serve, repeatable. The baseline does not get it."`

	Update bool   `help:"Replace the reports in both pages of benchmarks."`
	Resume string `placeholder:"FILE" help:"Save each finished round in this file, and do not measure the rounds that it has."`
	Root   string `default:"." type:"existingdir" help:"Directory of the module."`
	Dir    string `placeholder:"DIR" help:"Where servers keep their files, for the time of the run (default: bin of the module)."`
}
