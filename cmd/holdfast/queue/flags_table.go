package queue

import (
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// Command is the command line below "holdfast queue". Each command has a method Run(*natsclient.Process) error. The parser
// must provide the mappers "wait", "period", "retention", "limit" and "size-limit"; the last two read "unlimited" as -1. It
// must reject a repeat of a flag with the tag "once", and invisible characters in one with the tag "new".
type Command struct {
	Add       addCmd       `cmd:"" aliases:"create" help:"Create a job queue with its dead-letter stream, its history and a consumer. Safe to repeat."`
	Edit      editCmd      `cmd:"" help:"Change the settings of a queue and its consumer. Those that no flag names stay."`
	Ls        lsCmd        `cmd:"" aliases:"list" help:"List the job queues."`
	Info      infoCmd      `cmd:"" help:"Show the settings, the warnings and the jobs of a queue by state."`
	Stats     statsCmd     `cmd:"" help:"Show which tasks fail or have become slow: outcomes, wait and run times for up to 24 hours."`
	Workers   workersCmd   `cmd:"" help:"List the connected workers, and the jobs that each is running."`
	Peek      peekCmd      `cmd:"" help:"Show stored jobs, oldest first, without taking them."`
	Dead      deadCmd      `cmd:"" help:"Show dead letters, newest first, and group them by reason and error."`
	Schedules schedulesCmd `cmd:"" help:"List the recurring jobs, with their last and next firing."`
	Service   serviceCmd   `cmd:"" help:"Give some tasks of a queue to a service, which has a consumer of its own."`
	Redrive   redriveCmd   `cmd:"" help:"Move dead letters back into their queue."`
	Pause     pauseCmd     `cmd:"" help:"Stop delivering jobs. Running jobs and publishing continue."`
	Resume    resumeCmd    `cmd:"" help:"Deliver jobs again after a pause, and lift the holds that workers have asked for."`
	Cancel    cancelCmd    `cmd:"" help:"Cancel jobs by sequence or subject. Their descendants end too, and their failure tasks run."`
	Purge     purgeCmd     `cmd:"" help:"Discard the jobs of a queue, or its dead letters, or its history. Their failure tasks do not run."`
	Undo      undoCmd      `cmd:"" help:"Resume the jobs of a purge or a bulk cancel. Without a number, list those removals."`
	Release   releaseCmd   `cmd:"" help:"Free the keys that cancelled or purged jobs still hold, once their workers are dead."`
	Rm        rmCmd        `cmd:"" aliases:"delete" help:"Delete a queue with its jobs, consumers, dead letters and history."`
}

// queueSettings are the settings of a queue that can change. Like consumerSettings, they hold nil or "" for a flag that
// was not given.
type queueSettings struct {
	Subjects    []string       `new:"" placeholder:"SUBJECT" help:"Subjects that jobs are published to. A new queue has its name in lower case, followed by .>"`
	DeadLetter  string         `new:"" placeholder:"NAME" help:"Name of the dead-letter stream. A new queue has its name, followed by _DEAD."`
	MaxMsgs     *int           `type:"limit" placeholder:"N" help:"Reject publishes while this many jobs are stored. A new queue is unlimited."`
	MaxBytes    *int           `type:"size-limit" placeholder:"SIZE" help:"Limit the queue and its dead-letter stream to this size each, such as 10GiB. A new queue is unlimited."`
	MaxPriority *int           `placeholder:"N" help:"Highest priority that publishers may set, 4 to 9. A new queue has 9."`
	KeyPriority *bool          `help:"Run the first job of a key at the highest priority that waits behind it, as a new queue does. For a queue that has this turned off."`
	Schedules   bool           `help:"Let publishers create schedules, and with that remove any job. This cannot be turned off again. holdfast schedule does not need it."`
	Atomic      bool           `help:"Allow publishers to enqueue several jobs atomically."`
	BatchKeep   *time.Duration `type:"period" placeholder:"DURATION" help:"How long a batch is remembered after its last job, 1m to 366d. A new queue has 7d."`
	KeepRemoved *time.Duration `type:"retention" placeholder:"DURATION" help:"How long the jobs of a purge or a bulk cancel are kept for holdfast queue undo, 0s to 366d. A new queue has 3d."`
	MaxBatches  *int           `placeholder:"N" help:"Reject new batches while this many are remembered. A new queue has 10000000."`

	LargeResults *bool `help:"Store a task's results of up to 4 MiB instead of 64 KiB, as a new queue does. For a queue that has this turned off."`
}

// historySettings are the settings of the stream that records the jobs that have ended.
type historySettings struct {
	Stream   string         `new:"" name:"history-stream" placeholder:"NAME" help:"Name of the history stream. By default it is the queue's name, followed by _HISTORY."`
	MaxAge   *time.Duration `name:"history-max-age" type:"retention" placeholder:"DURATION" help:"How long a record is kept, or 0 for no limit. A new history has 1d."`
	MaxMsgs  *int           `name:"history-max-msgs" type:"limit" placeholder:"N" help:"Most records that are kept, or unlimited. Unless it is set, it is 1000000 for each day of --history-max-age."`
	MaxBytes *int           `name:"history-max-bytes" type:"size-limit" placeholder:"SIZE" help:"Size above which the oldest records are removed. A new history has no such limit, unless the account requires one."`
}

type consumerSettings struct {
	MaxDeliver       *int           `type:"limit" xor:"attempts" aliases:"max-attempts" placeholder:"N" help:"Attempts before a job is dead, or unlimited; also --max-attempts. A new queue has 30, which last about three days."`
	RetryFor         *time.Duration `type:"period" xor:"attempts" placeholder:"DURATION" help:"Set --max-deliver so that the retries of a job last about this long, such as 3d."`
	AckWait          *time.Duration `placeholder:"DURATION" help:"How long a worker may hold a job without reporting progress. A new queue has 30s."`
	RetryBase        *time.Duration `type:"wait" placeholder:"DURATION" help:"Longest wait before the first retry; it doubles with each failure. A new queue has 1s."`
	RetryMax         *time.Duration `type:"wait" placeholder:"DURATION" help:"Longest wait before any retry, such as 2d. A new queue has 6h."`
	MaxAckPending    *int           `type:"limit" aliases:"max-running" placeholder:"N" help:"Most jobs that run at once, or unlimited; also --max-running. A new queue has 10000."`
	MaxWaiting       *int           `placeholder:"N" help:"Most idle workers (waiting pulls). A new queue has 10000, or as many as may run if that is more."`
	TenantMaxRunning *int           `type:"limit" placeholder:"N" help:"Most jobs of one tenant that run at once. A new queue is unlimited."`
	Rate             string         `placeholder:"COUNT/PERIOD" help:"Most deliveries per period, such as 100/s or 5/10m. A new queue is unlimited."`
	TenantRate       string         `placeholder:"COUNT/PERIOD" help:"Most deliveries to one tenant per period. A new queue is unlimited."`
	Burst            *int           `placeholder:"N" help:"Most jobs that start at once under --rate after a quiet time, up to 10000. A new queue has 1."`
	TenantBurst      *int           `placeholder:"N" help:"Most jobs of one tenant that start at once under --tenant-rate. A new queue has 1."`
	ASCIIHeaders     *bool          `name:"ascii-headers" negatable:"" help:"Encode the header values of deliveries that are not ASCII, for clients such as Java's jnats. Off for a new queue."`
}

type addCmd struct {
	Name string `arg:"" help:"Name of the queue, such as EMAILS."`

	Queue          queueSettings `embed:"" group:"Queue"`
	KeyFromSubject bool          `help:"Run the jobs of one subject one at a time, in order. Fixed at creation." group:"Queue"`
	TenantToken    *int          `placeholder:"N" help:"Take the tenant from this subject token, counted from 1, instead of the header Holdfast-Tenant. Fixed at creation." group:"Queue"`
	TenantMaxJobs  *int          `type:"limit" placeholder:"N" help:"Reject a tenant's publishes while this many of its jobs are stored. A new queue is unlimited." group:"Queue"`

	NoHistory bool            `help:"Keep no record of the jobs that have ended. Job IDs, results, errors and progress need one." group:"History"`
	History   historySettings `embed:"" group:"History"`

	Consumer string           `once:"" placeholder:"NAME" help:"Name of the durable consumer that workers share (default: workers)." group:"Consumer"`
	Workers  consumerSettings `embed:"" group:"Consumer"`

	Client natsclient.ClientFlags `embed:""`
}

type editCmd struct {
	Name  string `arg:"" help:"Name of the queue."`
	Force bool   `short:"f" help:"Do not ask before a lower limit removes stored jobs, dead letters or records."`

	Queue         queueSettings `embed:"" group:"Queue"`
	TenantMaxJobs *int          `type:"limit" placeholder:"N" help:"Reject a tenant's publishes while this many of its jobs are stored. A new queue is unlimited." group:"Queue"`

	AddHistory bool            `name:"history" help:"Keep a record of each job that ends. This cannot be turned off again. The other history flags imply it." group:"History"`
	History    historySettings `embed:"" group:"History"`

	Consumer string           `once:"" placeholder:"NAME" help:"Consumer to change, if the queue has several." group:"Consumer"`
	Workers  consumerSettings `embed:"" group:"Consumer"`

	Client natsclient.ClientFlags `embed:""`
}

type lsCmd struct {
	Client natsclient.ClientFlags `embed:""`
}

type infoCmd struct {
	Name   string                 `arg:"" help:"Name of the queue."`
	Client natsclient.ClientFlags `embed:""`
}

type statsCmd struct {
	Name     string                 `arg:"" help:"Name of the queue."`
	Since    time.Duration          `type:"period" default:"1h" help:"How far to look back, up to 24h. The start is rounded down to 5 minutes."`
	Task     string                 `once:"" placeholder:"NAME" help:"Only this task."`
	Timeline bool                   `help:"Also show the figures over time, for every 5 minutes or every hour."`
	Client   natsclient.ClientFlags `embed:""`
}

type workersCmd struct {
	Name   string                 `arg:"" help:"Name of the queue."`
	Client natsclient.ClientFlags `embed:""`
}

// selection chooses the messages that peek and dead show.
type selection struct {
	Filter string    `once:"" placeholder:"SUBJECT" help:"Only these subjects; wildcards are allowed."`
	Seq    sequences `xor:"start" placeholder:"N" help:"Only these sequences, with their whole payloads."`
	From   *int      `xor:"start" placeholder:"N" help:"Start at this sequence."`
	Limit  int       `default:"10" help:"Show at most this many, unless --seq is given."`
}

type peekCmd struct {
	Name   string                 `arg:"" help:"Name of the queue."`
	Select selection              `embed:""`
	Client natsclient.ClientFlags `embed:""`
}

type deadCmd struct {
	Name   string                 `arg:"" help:"Name of the queue."`
	Select selection              `embed:""`
	Match  natsclient.Match       `embed:""`
	Group  groupID                `once:"" placeholder:"ID" help:"Only this group of similar errors, from the column GROUP."`
	Order  string                 `placeholder:"ORDER" help:"newest or oldest first (default: newest; oldest with --from or --json)."`
	Count  bool                   `help:"Only count the letters by reason and error."`
	Client natsclient.ClientFlags `embed:""`
}

type schedulesCmd struct {
	Name   string                 `arg:"" optional:"" help:"Name of the queue (default: all queues)."`
	Client natsclient.ClientFlags `embed:""`
}

type serviceCmd struct {
	Add serviceAddCmd `cmd:"" help:"Create a service, or add tasks to it. It also takes their stored jobs. Safe to repeat."`
	Rm  serviceRmCmd  `cmd:"" help:"Take tasks from a service, or wait for its running jobs and remove it. Before a removal, stop its workers; its jobs stay, and their attempts start again."`
}

type serviceArgs struct {
	Queue   string `arg:"" help:"Name of the queue."`
	Service string `arg:"" help:"Name of the service and its consumer."`
}

type serviceAddCmd struct {
	Args   serviceArgs            `embed:""`
	Tasks  []string               `arg:"" new:"" help:"Its tasks. The subject of a task is the queue's name in lower case, a dot, and the task."`
	Client natsclient.ClientFlags `embed:""`
}

type serviceRmCmd struct {
	Args   serviceArgs            `embed:""`
	Tasks  []string               `arg:"" optional:"" help:"Take only these tasks from the service, whose workers keep running. Their jobs keep their attempts."`
	Force  bool                   `short:"f" help:"Do not wait for running jobs, which may then run twice at once."`
	Client natsclient.ClientFlags `embed:""`
}

type redriveCmd struct {
	Name    string                  `arg:"" help:"Name of the queue."`
	Filter  string                  `once:"" placeholder:"SUBJECT" help:"Only these subjects; wildcards are allowed."`
	Seq     sequences               `placeholder:"N" help:"Only these dead letters, as numbered by holdfast queue dead."`
	Group   groupID                 `once:"" placeholder:"ID" help:"Only this group of similar errors, from the column GROUP of holdfast queue dead."`
	Limit   *int                    `placeholder:"N" help:"Move at most this many, oldest first (default: all)."`
	Restart bool                    `xor:"steps,retry" help:"Drop the jobs' saved steps and signals, so that all their steps run again (default: they continue)."`
	Forget  []natsclient.Verbatim   `xor:"steps" sep:"none" placeholder:"STEP" help:"Run this step of a workflow again, even if it is done or its failure was handled. Can be repeated. A job without the step stays dead."`
	Force   bool                    `help:"Also move jobs that a parent, a failure task or a later job with the ID has handled."`
	Redrive natsclient.RedriveFlags `embed:""`
	Match   natsclient.Match        `embed:""`
	Scope   natsclient.TenantScope  `embed:""`
	Client  natsclient.ClientFlags  `embed:""`
}

type pauseCmd struct {
	Name     string                 `arg:"" help:"Name of the queue."`
	For      *time.Duration         `type:"period" placeholder:"DURATION" help:"Resume automatically after this long (default: never)."`
	Consumer []string               `placeholder:"NAME" help:"Only these consumers (default: all)."`
	Client   natsclient.ClientFlags `embed:""`
}

type resumeCmd struct {
	Name     string                 `arg:"" help:"Name of the queue."`
	Tenant   *string                `once:"" placeholder:"NAME" help:"Only lift the hold of this tenant. An empty name stands for the jobs without one."`
	Consumer []string               `placeholder:"NAME" help:"Only these consumers (default: all)."`
	Client   natsclient.ClientFlags `embed:""`
}

// labelSelection is the flags with which cancel and purge select by label.
type labelSelection struct {
	Labels natsclient.Labels      `name:"label" placeholder:"NAME=VALUE" help:"Only jobs with this label. May be repeated. A cancel also waits for the running jobs, and then cancels those that have arrived meanwhile."`
	Tenant natsclient.Value       `once:"" placeholder:"NAME" help:"The tenant of the jobs that --label selects."`
	Scope  natsclient.TenantScope `embed:""`
}

type cancelCmd struct {
	Name     string                  `arg:"" help:"Name of the queue."`
	Seq      sequences               `xor:"which" placeholder:"N" help:"The sequences of the jobs or schedules to cancel, as a publish returned them."`
	Filter   *string                 `xor:"which" once:"" placeholder:"SUBJECT" help:"Cancel the jobs on these subjects; wildcards are allowed."`
	ByLabel  labelSelection          `embed:""`
	Children bool                    `negatable:"" default:"true" help:"Also cancel the descendants of these jobs. With --no-children, only a workflow's own option ends them."`
	Dead     bool                    `help:"Remove dead letters instead, as numbered by holdfast queue dead."`
	Removal  natsclient.RemovalFlags `embed:""`
	Force    bool                    `short:"f" help:"Do not ask for confirmation."`
	Client   natsclient.ClientFlags  `embed:""`
}

type purgeCmd struct {
	Name    string                  `arg:"" help:"Name of the queue."`
	Filter  *string                 `once:"" placeholder:"SUBJECT" help:"Only these subjects; wildcards are allowed."`
	ByLabel labelSelection          `embed:""`
	Dead    bool                    `xor:"stream" help:"Remove the dead letters instead of the jobs."`
	History bool                    `xor:"stream" help:"Remove the records of the history instead of the jobs. That frees their IDs."`
	Removal natsclient.RemovalFlags `embed:""`
	Force   bool                    `short:"f" help:"Do not ask for confirmation."`
	Client  natsclient.ClientFlags  `embed:""`
}

type undoCmd struct {
	Name     string                 `arg:"" help:"Name of the queue."`
	Removals []uint64               `arg:"" optional:"" name:"removal" help:"The numbers of the removals, as purge and cancel print them."`
	Since    *time.Duration         `type:"period" placeholder:"DURATION" help:"Undo all removals of this time, such as 2h."`
	Force    bool                   `short:"f" help:"Do not ask for confirmation if --since selects several removals."`
	Client   natsclient.ClientFlags `embed:""`
}

type rmCmd struct {
	Name            string                 `arg:"" help:"Name of the queue, or of a dead-letter or history stream whose queue is gone."`
	KeepDeadLetters bool                   `help:"Keep the dead-letter stream."`
	Permanent       bool                   `help:"Delete the queue even if it has jobs or connected workers. No undo brings it back."`
	Force           bool                   `short:"f" help:"Do not ask for confirmation."`
	Client          natsclient.ClientFlags `embed:""`
}

type releaseCmd struct {
	Name   string                 `arg:"" help:"Name of the queue."`
	Key    string                 `once:"" placeholder:"KEY" help:"The job's Holdfast-Key, or its subject if that is the key."`
	Tenant string                 `once:"" placeholder:"NAME" help:"The tenant of that key, if it has one."`
	All    bool                   `help:"End the leases of all removed jobs, as after a purge."`
	Client natsclient.ClientFlags `embed:""`
}
