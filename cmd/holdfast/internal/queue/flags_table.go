package queue

import (
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
)

// Command is the command line below "holdfast queue". Each command has a method Run(*Process) error. The parser must
// provide the mappers "size" and "wait".
type Command struct {
	Add     addCmd     `cmd:"" help:"Create a job queue with its dead-letter stream and a consumer. Safe to repeat."`
	Ls      lsCmd      `cmd:"" help:"List the job queues."`
	Info    infoCmd    `cmd:"" help:"Show the settings and the jobs of a queue by state."`
	Peek    peekCmd    `cmd:"" help:"Show stored jobs, oldest first, without taking them."`
	Dead    deadCmd    `cmd:"" help:"Show dead letters, oldest first, and why they died."`
	Redrive redriveCmd `cmd:"" help:"Move dead letters back into their queue."`
}

// clientFlags are the flags of every command. The variables are those of the nats CLI.
type clientFlags struct {
	Server  string           `short:"s" env:"NATS_URL" default:"nats://127.0.0.1:4222" placeholder:"URL" help:"Server to connect to, or several separated by commas (default: nats://127.0.0.1:4222)." group:"Connection"`
	Access  natsclient.Flags `embed:"" group:"Connection"`
	Timeout time.Duration    `default:"10s" help:"How long to wait for the connection and for each reply." group:"Connection"`
	JSON    bool             `name:"json" help:"Print the result as JSON."`
}

// addCmd holds nil or "" for a flag that was not given, so that a repeated command compares only the others.
type addCmd struct {
	Name string `arg:"" help:"Name of the queue, such as EMAILS."`

	Subjects       []string `placeholder:"SUBJECT" help:"Subjects that jobs are published to (default: the name in lower case, followed by .>)." group:"Queue"`
	DeadLetter     string   `placeholder:"NAME" help:"Name of the dead-letter stream (default: the queue's name, followed by _DEAD)." group:"Queue"`
	MaxMsgs        *int     `placeholder:"N" help:"Reject publishes while this many jobs are stored (default: no limit)." group:"Queue"`
	MaxBytes       *int     `type:"size" placeholder:"SIZE" help:"Limit the queue and its dead-letter stream to this size each, such as 10GiB (default: no limit)." group:"Queue"`
	KeyFromSubject bool     `help:"Run the jobs of one subject one at a time, in order." group:"Queue"`
	TenantToken    *int     `placeholder:"N" help:"Take the tenant from this subject token, counted from 1 (default: from the header Holdfast-Tenant)." group:"Queue"`
	MaxPriority    *int     `placeholder:"N" help:"Highest priority that publishers may set, 4 to 9 (default: 9)." group:"Queue"`
	Schedules      bool     `help:"Allow recurring jobs. As in JetStream, this also lets publishers remove jobs with Nats-Rollup." group:"Queue"`

	Consumer         string         `placeholder:"NAME" help:"Name of the durable consumer that workers share (default: workers)." group:"Consumer"`
	MaxDeliver       *int           `placeholder:"N" help:"Attempts before a job is dead, or -1 for no limit (default: 10)." group:"Consumer"`
	AckWait          *time.Duration `placeholder:"DURATION" help:"How long a worker may hold a job without reporting progress (default: 30s)." group:"Consumer"`
	RetryBase        *time.Duration `type:"wait" placeholder:"DURATION" help:"Longest wait before the first retry; it doubles with each failure (default: 1s)." group:"Consumer"`
	RetryMax         *time.Duration `type:"wait" placeholder:"DURATION" help:"Longest wait before any retry (default: 1h)." group:"Consumer"`
	MaxAckPending    *int           `placeholder:"N" help:"Most jobs that run at once (default: 1000)." group:"Consumer"`
	TenantMaxRunning *int           `placeholder:"N" help:"Most jobs of one tenant that run at once (default: no limit)." group:"Consumer"`
	Rate             string         `placeholder:"COUNT/PERIOD" help:"Most deliveries per period, such as 100/1s (default: no limit)." group:"Consumer"`

	Client clientFlags `embed:""`
}

type lsCmd struct {
	Client clientFlags `embed:""`
}

type infoCmd struct {
	Name   string      `arg:"" help:"Name of the queue."`
	Client clientFlags `embed:""`
}

// selection says which messages peek and dead show.
type selection struct {
	Filter string `placeholder:"SUBJECT" help:"Only these subjects; wildcards are allowed."`
	Seq    *int   `xor:"start" placeholder:"N" help:"Only this sequence, with its whole payload."`
	From   *int   `xor:"start" placeholder:"N" help:"Start at this sequence."`
	Limit  int    `default:"10" help:"Show at most this many."`
}

type peekCmd struct {
	Name   string      `arg:"" help:"Name of the queue."`
	Select selection   `embed:""`
	Client clientFlags `embed:""`
}

type deadCmd struct {
	Name   string      `arg:"" help:"Name of the queue."`
	Select selection   `embed:""`
	Client clientFlags `embed:""`
}

type redriveCmd struct {
	Name   string      `arg:"" help:"Name of the queue."`
	Filter string      `placeholder:"SUBJECT" help:"Only these subjects; wildcards are allowed."`
	Seq    *int        `placeholder:"N" help:"Only this dead letter, as numbered by holdfast queue dead."`
	Limit  *int        `placeholder:"N" help:"Move at most this many (default: all)."`
	Client clientFlags `embed:""`
}
