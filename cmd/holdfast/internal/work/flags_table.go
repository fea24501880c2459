package work

import (
	"time"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
)

// Command is the command line of "holdfast work". The parser must provide the mapper "wait".
type Command struct {
	Queue   string `arg:"" help:"Name of the queue."`
	Command argv   `arg:"" optional:"" help:"The program to run for each job, and its arguments. Put -- before it."`

	Consumer    string        `default:"workers" help:"Consumer to pull from."`
	Concurrency int           `default:"1" help:"Most jobs that run at once."`
	Grace       time.Duration `type:"wait" default:"25s" help:"How long running jobs may continue after SIGTERM or Ctrl-C. A second signal ends it."`

	Server      string           `short:"s" env:"NATS_URL" placeholder:"URL" help:"Server to connect to, or several separated by commas (default: nats://127.0.0.1:4222, else the node on this host)." group:"Connection"`
	Access      natsclient.Flags `embed:"" group:"Connection"`
	InboxPrefix string           `default:"_INBOX" placeholder:"SUBJECT" help:"Prefix of the subjects on which jobs and replies arrive (default: _INBOX)." group:"Connection"`
	Timeout     time.Duration    `default:"10s" help:"How long to wait for a connection." group:"Connection"`
}

// argv is a program and its arguments. As a []string they would be cleaned up and split like a list of settings.
type argv []string

// Decode implements kong.MapperValue, and keeps every byte.
func (a *argv) Decode(ctx *kong.DecodeContext) error {
	for _, token := range ctx.Scan.PopWhile(kong.Token.IsValue) {
		*a = append(*a, token.String())
	}
	return nil
}

// Help returns the details for --help.
func (*Command) Help() string {
	return `The program reads the payload from standard input. Standard output is the job's result, and the end of standard error is its error. Exit code 0 finishes the job, 65 makes it a dead letter, and any other retries it.

The variables JOB_SEQ, JOB_ID, JOB_SUBJECT, JOB_ATTEMPT, JOB_PROGRESS and TRACEPARENT describe the job. On descriptor 3, the line "progress TEXT" reports progress, and "snooze DURATION" has the job run again later.

    holdfast work EMAILS --concurrency 8 -- ./send-email --verbose`
}
