package work

import (
	"time"

	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// Command is the command line of "holdfast work". The parser must provide the mapper "wait".
type Command struct {
	Queue   string `arg:"" help:"Name of the queue."`
	Command argv   `arg:"" optional:"" help:"The program to run for each job, and its arguments. Put -- before it."`

	Consumer    string        `default:"workers" help:"Consumer to pull from."`
	Concurrency int           `default:"1" help:"Most jobs that run at once."`
	Grace       time.Duration `type:"wait" default:"25s" help:"How long running jobs may continue after SIGTERM or Ctrl-C. Another signal, at least a second later, ends it."`

	HealthListen string `env:"HOLDFAST_HEALTH_LISTEN" placeholder:"HOST:PORT" help:"Serve the probes /readyz and /livez on this address, without authentication."`

	LogStderr bool `help:"Also keep the program's standard error as the job's log, which holdfast job logs and the console show."`

	SecretPattern []natsclient.Verbatim `sep:"none" placeholder:"REGEXP" help:"Replace each match with *** in stored errors and logs, besides the credentials in URLs. It can be repeated."`

	OutlastOutages bool `help:"Let jobs continue while their leases cannot be renewed. They survive any outage of the cluster, but run beside their retries if only this worker is cut off."`

	URL            natsclient.Value `name:"url" once:"" placeholder:"URL" help:"POST each job to this URL instead of running a program." group:"HTTP"`
	RequestTimeout *time.Duration   `placeholder:"DURATION" help:"How long a request and its reply may take, unless the job has a Holdfast-Timeout (default: 30s)." group:"HTTP"`
	SecretFile     natsclient.Value `placeholder:"FILE" help:"File with the secret that signs the requests. The variable HOLDFAST_WEBHOOK_SECRET may hold it instead." group:"HTTP"`
	HoldOn429      natsclient.Value `name:"hold-on-429" placeholder:"SCOPE" help:"After a 429, hold the job's tenant, its value under a limit, or its queue on all workers until Retry-After, instead of pausing this worker. Give tenant, limit or queue." group:"HTTP"`

	Connection natsclient.ServiceFlags `embed:"" group:"Connection"`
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

The variables JOB_SEQ, JOB_ID, JOB_SUBJECT, JOB_TENANT, JOB_KEY, JOB_LABELS, JOB_ATTEMPT, JOB_SCHEDULED_AT, JOB_PROGRESS, JOB_CHECKPOINT and TRACEPARENT describe the job. JOB_LABELS is a JSON object, or empty. JOB_ID is its own ID or else its default ID, which stays the same through retries and redrives. On descriptor 3, the line "progress TEXT" reports progress, "snooze DURATION" has the job run again later, and "wait BATCH" has it run again when that batch has ended.

"checkpoint TEXT" saves up to 64 KiB for later runs, also after a redrive, and "await SIGNAL [TIMEOUT]" has the job run again when it has that signal. A checkpoint after snooze, wait or await is saved together with it. Two lines are answered on descriptor 4: "sync" with "saved" once the checkpoints are stored, and "signal NAME" with "value TEXT" or "none". Either may get "failed".

    holdfast work EMAILS --concurrency 8 -- ./send-email --verbose

With --url, the payload is the body of a POST. A status of 2xx finishes the job with the reply as its result, 429 runs it again after Retry-After, 422 makes it a dead letter, and any other retries it. The worker pauses while the endpoint is down or asks for it. Requests are signed as Standard Webhooks.

    holdfast work EMAILS --url https://app.internal/jobs --secret-file webhook.secret`
}
