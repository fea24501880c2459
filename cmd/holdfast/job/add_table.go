package job

import (
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// addCmd has its own connection flags, because its --timeout limits an attempt, not each reply. The parser must provide
// the mapper "delay", which reads "forever" as -1.
type addCmd struct {
	Queue   string              `arg:"" help:"Name of the queue."`
	Task    natsclient.Verbatim `arg:"" optional:"" help:"Name of the task (default: default). The job's subject is the queue's name in lower case, a dot, and the task."`
	Payload natsclient.Verbatim `arg:"" optional:"" help:"The payload, byte for byte; the client libraries expect JSON. If it is - or missing, it is read from standard input. JSON loses a byte order mark."`

	Lines       bool           `help:"Enqueue one job for each line of standard input that is not blank."`
	Wait        bool           `help:"Wait until the job has ended, and print its result. The exit codes are those of holdfast job wait."`
	WaitTimeout *time.Duration `placeholder:"DURATION" help:"Stop waiting after this long (default: never). It implies --wait."`
	JSON        bool           `name:"json" help:"Print the outcome as JSON."`

	Subject natsclient.Value `new:"" once:"" placeholder:"SUBJECT" help:"The whole subject, for a queue with other subjects. It takes the place of the task." group:"Job"`
	Options jobOptions       `embed:"" group:"Job"`

	Server string           `short:"s" env:"NATS_URL" placeholder:"URL" help:"Server to connect to, or several separated by commas (default: nats://127.0.0.1:4222, else the node on this host)." group:"Connection"`
	Access natsclient.Flags `embed:"" group:"Connection"`

	EnqueueTimeout time.Duration `default:"15s" help:"How long to retry while the cluster confirms no job." group:"Connection"`
}

// jobOptions become the headers of a job. The server validates their values.
type jobOptions struct {
	Delay       *time.Duration    `type:"delay" xor:"when" placeholder:"DURATION" help:"Run it after this long. With forever, it waits for holdfast job run or finish."`
	At          time.Time         `xor:"when" placeholder:"TIME" help:"Run it at this time, such as 2027-01-02T08:00:00Z or '2027-01-02 08:00 +01:00'."`
	Priority    natsclient.Value  `placeholder:"PRIORITY" help:"low, normal, high, urgent, or 0 to 9 (default: normal, which is 4)."`
	ID          natsclient.Value  `new:"" name:"id" once:"" placeholder:"ID" help:"Store nothing if a stored or recorded job has this ID."`
	ReuseID     bool              `name:"reuse-id" help:"Take the ID even if a dead or cancelled job has it."`
	Unique      natsclient.Value  `new:"" once:"" xor:"unique" placeholder:"NAME" help:"Store nothing while a job of the task with this name is waiting or running."`
	Message     messageFlag       `placeholder:"TOPIC JSON" help:"Give a message to the workflow with the --unique name, which is stored first if there is none. --id then names the message."`
	Debounce    natsclient.Value  `new:"" once:"" xor:"unique" placeholder:"NAME" help:"Replace the job of the task that has this name. With --delay, only the last of a burst runs."`
	MaxDelay    *time.Duration    `type:"wait" placeholder:"DURATION" help:"Longest time for which --debounce puts the job off."`
	Key         natsclient.Value  `new:"" once:"" placeholder:"KEY" help:"Jobs with the same key run one at a time, in order."`
	Tenant      natsclient.Value  `new:"" once:"" placeholder:"NAME" help:"The tenant. Tenants share the workers fairly."`
	Labels      natsclient.Labels `name:"label" placeholder:"NAME=VALUE" help:"A label, by which the job can be found and limited. Up to four may be given."`
	MaxAttempts *int              `placeholder:"N" help:"Attempts before the job is dead (default: the queue's)."`
	Backoff     *time.Duration    `type:"wait" placeholder:"DURATION" help:"Longest wait before the first retry; it doubles with each failure (default: the queue's)."`
	BackoffMax  *time.Duration    `type:"wait" placeholder:"DURATION" help:"Longest wait before any retry. It needs --backoff."`
	Timeout     *time.Duration    `placeholder:"DURATION" help:"Fail an attempt that takes longer."`
	TTL         *time.Duration    `name:"ttl" type:"period" placeholder:"DURATION" help:"Cancel the job if it has not ended after this long."`
	Batch       []string          `new:"" placeholder:"NAME" help:"Join these batches."`
	After       []string          `new:"" placeholder:"NAME" help:"Wait until the members of these batches have ended."`
	OnFailure   natsclient.Value  `placeholder:"ACTION" help:"What the job does if one of those members failed: die or run (default: die)."`

	Header []natsclient.Verbatim `short:"H" sep:"none" placeholder:"NAME:VALUE" help:"Any other header. May be repeated."`
}
