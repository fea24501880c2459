package job

import (
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Command is the command line below "holdfast job". It needs the same parser as queue.Command.
type Command struct {
	Add    addCmd    `cmd:"" help:"Enqueue a job, or one for each line of standard input."`
	Info   infoCmd   `cmd:"" help:"Show a job: its state, why it waits, its worker, errors, progress and result, and a workflow's timeline. Or show a batch."`
	Logs   logsCmd   `cmd:"" help:"Print a job's log and the values that it has emitted. The values of failed tries are left out."`
	Ls     lsCmd     `cmd:"" aliases:"list" help:"List or count jobs by state, batch, tenant, label, key, ID, subject, arguments, error or time."`
	Wait   waitCmd   `cmd:"" help:"Wait until a job or a batch ends. Exits with 0 if it is done, 5 if dead, 6 if cancelled, 7 after --timeout, 8 if the outcome is unknown."`
	Cancel cancelCmd `cmd:"" help:"Cancel jobs, schedules or a batch without asking, or with --all every job that matches. The worker of a running job is told to stop."`
	Run    runCmd    `cmd:"" aliases:"retry" help:"Run waiting jobs now or at another time, or with --all every job that matches. Keys and limits still apply."`
	Rerun  rerunCmd  `cmd:"" help:"Run jobs that have ended again, as new jobs."`
	Finish finishCmd `cmd:"" help:"End jobs that are not running as done."`
	Signal signalCmd `cmd:"" help:"Send a named value to a job, which continues if it waits for that signal. The first value stays."`
	Send   sendCmd   `cmd:"" help:"Send a message to a workflow, which receives the messages of a topic in order."`
	Asks   asksCmd   `cmd:"" help:"List the open asks of a queue's workflows, with their questions."`
	Answer answerCmd `cmd:"" help:"Answer an ask. Only the first answer counts; the command fails for a later one, and for an ask that is closed."`
	Forget forgetCmd `cmd:"" help:"Make a workflow that is not running repeat one step. Its other steps stay saved."`
	Skip   skipCmd   `cmd:"" help:"Count dead jobs as done, remove their dead letters, and let the jobs that died because of them continue."`
}

// defaultScan is the default of --scan.
const defaultScan = 250000

// lookupFlags control how a job on the command line is found.
type lookupFlags struct {
	ByID   bool             `name:"by-id" xor:"by" help:"Take a number as an ID instead of a sequence."`
	BySeq  bool             `name:"by-seq" xor:"by" help:"Take a number as a sequence, even if another job has it as its ID."`
	Tenant natsclient.Value `once:"" placeholder:"NAME" help:"The tenant of the batch, or of the job if several use its ID."`
	Scan   int              `type:"limit" placeholder:"N" help:"If no index has the job, search at most this many dead letters and this many records, or unlimited (default: 250000; for an ID, info searches only briefly)."`
}

// bulkFlags select the jobs of run --all and cancel --all, together with --tenant.
type bulkFlags struct {
	All    bool                   `help:"Count the stored jobs that match these flags and --tenant, ask, and then change them all. Schedules are left out."`
	State  *string                `once:"" enum:"retrying,delayed,waiting,blocked,ready,running" placeholder:"STATE" help:"Only this state: retrying, delayed, waiting, blocked, ready or running."`
	Filter natsclient.Value       `once:"" aliases:"subject" placeholder:"SUBJECT" help:"Only these subjects; wildcards are allowed. Also --subject."`
	Key    natsclient.Value       `once:"" placeholder:"KEY" help:"Only this key."`
	Labels natsclient.Labels      `name:"label" placeholder:"NAME=VALUE" help:"Only jobs with this label. May be repeated, and implies --all. A cancel without --state or --search also waits for the running jobs, and then cancels those that have arrived meanwhile."`
	Scope  natsclient.TenantScope `embed:""`
	Search natsclient.Value       `once:"" placeholder:"TEXT" help:"Only if the arguments or an error contain this text, in any case."`
	In     []jsapi.TextPlace      `enum:"current_error,earlier_error,arguments" placeholder:"PLACE" help:"Where the text of --search must be: current_error, earlier_error or arguments. It is needed unless all jobs have the text in their current error, or all in their arguments."`
	DryRun bool                   `help:"Only count the jobs."`
	Force  bool                   `short:"f" help:"Do not ask for confirmation."`
}

// names are jobs on the command line. Unlike a []string, the parser does not split them, since an ID may contain anything.
type names []string

// timelineFlags select a page of a workflow's timeline.
type timelineFlags struct {
	From  *int `placeholder:"N" help:"Start a workflow's timeline at this entry; the first is 1 (default: show the newest)."`
	Limit int  `type:"limit" placeholder:"N" help:"Show this many entries of the timeline, or unlimited (default: 50)."`
}

type infoCmd struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Job    natsclient.Value       `arg:"" optional:"" help:"Sequence, Holdfast-Id or Nats-Msg-Id of the job."`
	Batch  natsclient.Value       `once:"" placeholder:"NAME" help:"Show this batch instead of a job."`
	Page   timelineFlags          `embed:""`
	Lookup lookupFlags            `embed:""`
	Client natsclient.ClientFlags `embed:""`
}

type lsCmd struct {
	Queue   string           `arg:"" help:"Name of the queue."`
	State   []string         `enum:"blocked,waiting,delayed,retrying,ready,running,schedule,dead,done,cancelled,all" placeholder:"STATE" help:"Only these states: blocked, waiting, delayed, retrying, ready, running, schedule, dead, done, cancelled or all (default: the stored jobs; all with --id, --search, --batch or --after). Retrying jobs are those delayed after a failure. Jobs that have ended are listed newest first."`
	Filter  natsclient.Value `once:"" aliases:"subject" placeholder:"SUBJECT" help:"Only these subjects; wildcards are allowed. Also --subject."`
	Batch   natsclient.Value `xor:"batch" once:"" placeholder:"NAME" help:"Only the members of this batch, by sequence. Give --tenant if it has one."`
	After   natsclient.Value `xor:"batch" once:"" placeholder:"NAME" help:"Only the jobs that wait, or have waited, for this batch."`
	Search  natsclient.Value `xor:"batch" once:"" placeholder:"TEXT" help:"Only if the arguments or an error contain this text, in any case. The server compares them, and --scan counts only the matches."`
	Match   natsclient.Match `embed:""`
	Next    bool             `xor:"form" help:"List the ready jobs in the order in which they will probably run."`
	CountBy string           `xor:"form" once:"" placeholder:"FIELD" help:"Count the jobs by state, tenant, key, subject, worker, held_by, version or error."`
	From    uint64           `placeholder:"N" help:"Start the stored jobs at this sequence."`
	Limit   int              `type:"limit" default:"25" placeholder:"N" help:"Show at most this many stored jobs, dead letters and records each, or unlimited (default: 25)."`
	Scan    int              `type:"limit" default:"250000" placeholder:"N" help:"Read at most this many of each, or unlimited (default: 250000)."`

	Client natsclient.ClientFlags `embed:""`
}

// waitCmd has its own connection flags, because its --timeout limits the wait, not each reply.
type waitCmd struct {
	Queue   string           `arg:"" help:"Name of the queue."`
	Job     natsclient.Value `arg:"" optional:"" help:"Sequence, Holdfast-Id or Nats-Msg-Id of the job."`
	Batch   natsclient.Value `once:"" placeholder:"NAME" help:"Wait until no member of this batch is pending. Exits with 5 if one failed, and 6 if the batch was cancelled."`
	Timeout *time.Duration   `placeholder:"DURATION" help:"Stop waiting after this long (default: never)."`
	Lookup  lookupFlags      `embed:""`
	JSON    bool             `name:"json" xor:"form" help:"Print the result as JSON."`
	Result  bool             `xor:"form" help:"Print only the job's result, byte for byte. Exits with 9 if it was truncated or not stored."`

	Server string           `short:"s" env:"NATS_URL" placeholder:"URL" help:"Server to connect to, or several separated by commas (default: nats://127.0.0.1:4222, else the node on this host)." group:"Connection"`
	Access natsclient.Flags `embed:"" group:"Connection"`
}

type logsCmd struct {
	Queue  string           `arg:"" help:"Name of the queue."`
	Job    natsclient.Value `arg:"" help:"Sequence, Holdfast-Id or Nats-Msg-Id of the job."`
	Follow bool             `short:"f" help:"Keep printing until the job ends, also through retries and outages."`
	Topic  []string         `placeholder:"TOPIC" help:"Only these topics; the log has the topic log (default: all)."`
	Lookup lookupFlags      `embed:""`
	JSON   bool             `name:"json" help:"Print each line as a JSON object."`

	Server string           `short:"s" env:"NATS_URL" placeholder:"URL" help:"Server to connect to, or several separated by commas (default: nats://127.0.0.1:4222, else the node on this host)." group:"Connection"`
	Access natsclient.Flags `embed:"" group:"Connection"`
}

type cancelCmd struct {
	Queue    string                  `arg:"" help:"Name of the queue."`
	Jobs     names                   `arg:"" optional:"" name:"job" help:"Sequence, Holdfast-Id or Nats-Msg-Id of each job."`
	Batch    natsclient.Value        `once:"" placeholder:"NAME" help:"Close this batch and cancel all its members."`
	Children *bool                   `negatable:"" help:"Also cancel the jobs that these have published as children or waited for in a step, to any depth. This is the default, except for a job that is done or dead. With --no-children, only a workflow's own option ends them."`
	Bulk     bulkFlags               `embed:"" group:"All jobs that match"`
	Removal  natsclient.RemovalFlags `embed:"" group:"All jobs that match"`
	Lookup   lookupFlags             `embed:""`
	Client   natsclient.ClientFlags  `embed:""`
}

type runCmd struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Jobs   names                  `arg:"" optional:"" name:"job" help:"Sequence, Holdfast-Id or Nats-Msg-Id of each job."`
	Delay  *time.Duration         `type:"wait" xor:"when" placeholder:"DURATION" help:"Run them after this long (default: now)."`
	At     time.Time              `xor:"when" placeholder:"TIME" help:"Run them at this time, such as 2027-01-02T08:00:00Z or '2027-01-02 08:00 +01:00'."`
	Wait   natsclient.Value       `once:"" placeholder:"NAME" help:"End only this wait, as holdfast job info names it, and change nothing if it is over. Without it, no ask and no wait for a signal or a message times out."`
	Bulk   bulkFlags              `embed:"" group:"All jobs that match"`
	Lookup lookupFlags            `embed:""`
	Client natsclient.ClientFlags `embed:""`
}

type rerunCmd struct {
	Queue   string                  `arg:"" help:"Name of the queue."`
	Jobs    names                   `arg:"" name:"job" help:"Sequence, Holdfast-Id or Nats-Msg-Id of each job."`
	Redrive natsclient.RedriveFlags `embed:""`
	Lookup  lookupFlags             `embed:""`
	Client  natsclient.ClientFlags  `embed:""`
}

type finishCmd struct {
	Queue   string                 `arg:"" help:"Name of the queue."`
	Jobs    names                  `arg:"" name:"job" help:"Sequence, Holdfast-Id or Nats-Msg-Id of each job."`
	Result  natsclient.Verbatim    `type:"input" once:"" placeholder:"TEXT" help:"The result to record, up to 4 MiB, or 64 KiB if the queue has large results turned off. If a job of a library waits for it, it must be JSON. With -, it is read from standard input."`
	Replace bool                   `help:"Replace the result of a job that was finished or skipped before."`
	Lookup  lookupFlags            `embed:""`
	Client  natsclient.ClientFlags `embed:""`
}

type sendCmd struct {
	Queue     string                 `arg:"" help:"Name of the queue."`
	Job       natsclient.Value       `arg:"" help:"Sequence, Holdfast-Id or Nats-Msg-Id of the job. A sequence follows its job through redrives."`
	Topic     natsclient.Value       `arg:"" help:"Topic of the message."`
	Value     natsclient.Verbatim    `type:"input" arg:"" help:"Its value as JSON, up to 4 MiB. With -, it is read from standard input."`
	MessageID natsclient.Value       `name:"message-id" once:"" placeholder:"ID" help:"The job ignores a second message with this ID (default: a random one)."`
	Lookup    lookupFlags            `embed:""`
	Client    natsclient.ClientFlags `embed:""`
}

type forgetCmd struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Job    natsclient.Value       `arg:"" help:"Sequence, Holdfast-Id or Nats-Msg-Id of the job."`
	Step   natsclient.Verbatim    `arg:"" help:"Name of the step, wait or map, as holdfast job info shows it."`
	Lookup lookupFlags            `embed:""`
	Client natsclient.ClientFlags `embed:""`
}

type asksCmd struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Tenant natsclient.Value       `once:"" placeholder:"NAME" help:"Only the asks of this tenant."`
	From   uint64                 `placeholder:"SEQ" help:"Start at the job with this sequence."`
	Limit  int                    `type:"limit" default:"50" placeholder:"N" help:"Stop after the job with which the list has this many asks, or unlimited."`
	Client natsclient.ClientFlags `embed:""`
}

type answerCmd struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Ask    natsclient.Value       `arg:"" help:"ID of the ask."`
	Value  natsclient.Verbatim    `type:"input" arg:"" help:"The answer as JSON, such as true. With -, it is read from standard input."`
	Client natsclient.ClientFlags `embed:""`
}

type signalCmd struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Job    natsclient.Value       `arg:"" help:"Sequence, Holdfast-Id or Nats-Msg-Id of the job. A sequence follows its job through redrives."`
	Name   natsclient.Value       `arg:"" help:"Name of the signal."`
	Value  natsclient.Verbatim    `type:"input" arg:"" optional:"" help:"Its value, up to 4 MiB. The client libraries expect JSON. With -, it is read from standard input."`
	Lookup lookupFlags            `embed:""`
	Client natsclient.ClientFlags `embed:""`
}
