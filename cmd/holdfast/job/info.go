package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/errortext"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
)

const quotaRemedy = "Remove jobs or dead letters, or raise the quota."

// Validate is called by the parser.
func (c *infoCmd) Validate() error {
	switch {
	case c.Batch != "" && c.Page != timelineFlags{}:
		return errors.New("--from and --limit page the timeline of a job, so they cannot be combined with --batch")
	case c.Page.From != nil && *c.Page.From < 1:
		return errors.New("--from must be at least 1")
	}
	return checkTarget(c.Queue, len(c.Job), c.Batch, &c.Lookup)
}

// Run shows one job or batch.
func (c *infoCmd) Run(p *natsclient.Process) error {
	q := &queue{name: c.Queue, scanLimit: c.Lookup.scanLimit(), brief: c.Lookup.Scan == 0, showsRecords: true}
	return q.run(p, &c.Client, func(ctx context.Context) error {
		if c.Batch != "" {
			return q.showBatch(ctx, batchRequest(c.Batch, &c.Lookup))
		}
		job, err := q.find(ctx, string(c.Job), &c.Lookup)
		if err != nil {
			return err
		}
		page, err := q.readTimeline(ctx, job, c.Page)
		if err != nil {
			return err
		}
		warnings, err := q.Jobs.ReadRedriveWarnings(ctx, q.name, job)
		if err != nil {
			return err
		}
		result := struct {
			*jsapi.JobInfo
			Timeline        *jobclient.Timeline `json:"timeline,omitempty"`
			RedriveWarnings []string            `json:"redrive_warnings,omitempty"`
		}{job, page, warnings}
		return q.Print(result, func(w io.Writer) {
			q.describe(ctx, w, job)
			for _, warning := range warnings {
				natsclient.Line(w, "Before a redrive\t%s.", warning)
			}
			if page != nil {
				q.describeTimeline(w, job, page, c.Page.pageSize())
			}
		})
	})
}

// describeState tells a job that an operator has finished or skipped from one that has succeeded.
func describeState(job *jsapi.JobInfo) string {
	if job.ByHand != "" {
		return fmt.Sprintf("%s (%s by hand)", job.State, job.ByHand)
	}
	return string(job.State)
}

// describe writes every field of a job that is set.
func (q *queue) describe(ctx context.Context, w io.Writer, job *jsapi.JobInfo) {
	now := q.now()
	row := func(name, value string) {
		if value != "" && value != "-" {
			natsclient.Line(w, "%s\t%s", name, value)
		}
	}
	row("Job", fmt.Sprint(job.Seq, " in ", q.name))
	row("State", describeState(job))
	row("Why", q.explain(ctx, job))
	row("Put off", job.PutOff)
	row("Quota", job.Quota)
	row("Subject", job.Subject)
	row("ID", job.ID)
	row("Message ID", job.MsgID)
	row("Tenant", job.Tenant)
	row("Key", job.Key)
	row("Labels", natsclient.DescribeLabels(job.Labels))
	row("Batches", strings.Join(job.Batches, ", "))
	if job.Position != nil {
		row("Position", strconv.FormatUint(*job.Position, 10))
	}
	if job.Parent != 0 {
		row("Parent", fmt.Sprint("job ", job.Parent))
	}
	row("After", strings.Join(job.After, ", "))
	row("On failure", job.OnFailure)
	if job.State == jsapi.JobWaiting {
		row("Step waits for", strings.Join(job.Steps, ", "))
	} else {
		row("Step waited for", strings.Join(job.Steps, ", "))
	}
	row("Priority", strconv.Itoa(job.Priority))
	row("Pattern", job.Pattern)
	row("Time zone", job.TimeZone)
	row("Target", job.Target)
	row("Consumer", job.Consumer)
	row("Worker", job.Worker)
	describeTimes(job, now, row)
	describeAttempts(job, row)
	row("Backoff", job.Backoff)
	row("Timeout", job.Timeout)
	if job.Removal != 0 {
		row("To undo", q.CommandLine("holdfast", "queue", "undo", q.name, strconv.FormatUint(job.Removal, 10)))
	}
	row("Redriven from", redrivenFrom(job))
	row("Redriven as", q.describeSuccessor(ctx, job))
	q.describeWorkflow(job, row)
	describeErrors(job, now, row)
	row("Progress", job.Progress)
	if job.HasOutput {
		row("Output", q.jobCommand("logs", job.Seq))
	}
	row("Result", unset.Text(job.Result))
	if job.ResultTruncated && job.ResultError() == "" {
		row("Result truncated", fmt.Sprintf("yes; its worker kept only the first %d bytes", len(job.Result)))
	}
	row("Trace", job.TraceParent)
	row("Payload", describePayload(job))
	row("Dead letter", q.describeLetter(ctx, job))
}

func describeTimes(job *jsapi.JobInfo, now time.Time, row func(name, value string)) {
	row("Held until", natsclient.When(job.HeldUntil, now))
	row("Scheduled for", natsclient.When(job.ScheduledAt, now.Add(-job.ClockOffset)))
	row("Published", natsclient.When(job.Published, now))
	row("Last fired", natsclient.When(job.LastFired, now))
	row("Due", natsclient.When(job.Due, now.Add(-job.ClockOffset)))
	row("Started", natsclient.When(job.Started, now))
	row("Lease ends", natsclient.When(job.LeaseEnd, now))
	row("Ended", natsclient.When(job.Ended, now))
}

func describePayload(job *jsapi.JobInfo) string {
	if job.Size > len(job.Data) {
		return unset.Text(job.Data) + "... (" + humanize.IBytes(uint64(job.Size)) + " in all)"
	}
	return unset.Text(job.Data)
}

func describeErrors(job *jsapi.JobInfo, now time.Time, row func(name, value string)) {
	for _, e := range job.Errors {
		describeError(e, now, row)
	}
	if len(job.Errors) > 0 && !isFailing(job) {
		row("", "These are earlier errors. The job has continued since.")
	}
}

// isFailing reports whether a job's last error, if it has one, explains its present state.
func isFailing(job *jsapi.JobInfo) bool {
	switch job.State {
	case jsapi.JobDead:
		return true
	case jsapi.JobCancelled: // a framework ends a failed try like this
		return job.Journal == nil
	case jsapi.JobReady, jsapi.JobBlocked: // a workflow may be ready because one of its waits has ended
		return job.Journal == nil && job.HasFailed()
	default:
		return job.Retrying()
	}
}

// describeError writes one row for each line of an error.
func describeError(e jsapi.JobError, now time.Time, row func(name, value string)) {
	for _, limit := range []int{jsapi.MaxJobErrorBytes, jsapi.MaxJobErrorText} {
		if limit-utf8.UTFMax < len(e.Text) && len(e.Text) <= limit {
			e.Text += fmt.Sprintf("... (the server keeps only the first %d KiB)", limit>>10)
		}
	}
	name := "Error"
	for line := range strings.Lines(natsclient.When(e.Time, now) + " " + errorText(e)) {
		row(name, strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
		name = ""
	}
	row("Error fields", string(e.Fields))
}

func describeAttempts(job *jsapi.JobInfo, row func(name, value string)) {
	row("Attempts", attempts(job))
	if job.HeldRuns > 0 {
		row("Held runs", fmt.Sprint(job.HeldRuns, ", which used no attempt"))
	}
	if job.Journal != nil {
		row("", "Attempts restart with each saved value. The timeline has the tries of each step.")
	}
}

func attempts(job *jsapi.JobInfo) string {
	switch {
	case job.State == jsapi.JobSchedule:
		return "-"
	case job.MaxAttempts > 0:
		return fmt.Sprint(job.Attempts, "/", job.MaxAttempts)
	}
	return strconv.FormatUint(job.Attempts, 10)
}

func errorText(e jsapi.JobError) string {
	if e.Text == "" {
		return e.Reason
	}
	return e.Reason + ": " + e.Text
}

// explain says why a job is not running, and what would change that.
func (q *queue) explain(ctx context.Context, job *jsapi.JobInfo) string {
	if jobclient.IsSuspended(job) {
		return q.explainWaits(job)
	}
	return q.explainHold(ctx, job)
}

func (q *queue) explainHold(ctx context.Context, job *jsapi.JobInfo) string {
	queueCommand := func(verb string, flags ...string) string {
		return q.CommandLine(append([]string{"holdfast", "queue", verb, q.name}, flags...)...)
	}
	switch job.HeldBy {
	case "":
		if job.Quota != "" {
			return "It cannot save its state until a full quota has space. " + quotaRemedy
		}
		return explainEnd(job)
	case jsapi.HeldByNoConsumer:
		return "No consumer takes its subject. See: " + queueCommand("info")
	case jsapi.HeldByKey:
		return q.describeHolder(ctx, job)
	case jsapi.HeldByBatch:
		return q.describeWait(job)
	case jsapi.HeldBySignal:
		return q.describeSignalWait(job)
	case jsapi.HeldByTime:
		return q.describeDelay(job)
	case jsapi.HeldByPaused:
		return "Its consumer is paused. To resume it: " + queueCommand("resume", "--consumer", job.Consumer)
	case jsapi.HeldByHold:
		return "A worker has put its tenant or its consumer on hold, as for an upstream's limit. See: " +
			queueCommand("info")
	case jsapi.HeldByLimit:
		return q.explainLimit(cmp.Or(job.Limit, &jsapi.JobLimit{}))
	case jsapi.HeldByTenantPaused:
		return "Its tenant is paused. To resume it: " + q.CommandLine("holdfast", "tenant", "resume", q.name, job.Tenant)
	default:
		return explainOtherHold(job)
	}
}

// explainLimit explains a job that waits for the limit of its task.
func (q *queue) explainLimit(limit *jsapi.JobLimit) string {
	subject, names := fmt.Sprintf("The limit %q", limit.Name), []string{q.name, limit.Name}
	if limit.Value != "" {
		subject, names = fmt.Sprintf("The value %q of the limit %q", limit.Value, limit.Name), append(names, limit.Value)
	} else if limit.MissingLabel != "" {
		subject = fmt.Sprintf(
			"The job lacks the label %q, so it shares one allowance with all such jobs. For these jobs, the limit %q",
			limit.MissingLabel,
			limit.Name,
		)
	}
	command := func(verb string, flags ...string) string {
		return q.CommandLine(slices.Concat([]string{"holdfast", "limit", verb}, names, flags)...)
	}
	switch limit.Bound {
	case jsapi.BoundPaused:
		return subject + " is paused. See: " + command("ls")
	case jsapi.BoundHold:
		return subject + " is on hold at a worker's request. To end the hold: " + command("resume")
	case jsapi.BoundMaxRunning:
		return fmt.Sprintf("%s runs as many jobs as it may, which is %s. To raise that: %s",
			subject, limit.Setting, command("edit", "--max-running", "N"))
	default:
		return fmt.Sprintf("%s has used its rate of %s. To raise it: %s",
			subject, limit.Setting, command("edit", "--rate", "RATE"))
	}
}

// explainTenantLimit explains a job that is held by its tenant's own limit, or by the default for all tenants.
func explainTenantLimit(job *jsapi.JobInfo, cause, flag string) string {
	if job.Tenant == "" {
		return fmt.Sprintf(`%s, because the jobs without a tenant count as one; "holdfast queue edit --tenant-%s" raises `+
			"the limit.", cause, flag)
	}
	if job.TenantLimit == "" {
		return fmt.Sprintf(`%s; "holdfast queue edit --tenant-%s" raises the limit, or "holdfast tenant edit" for this `+
			"tenant, with --service if a service runs the job.", cause, flag)
	}
	return fmt.Sprintf(`%s: its own limit is %s; "holdfast tenant edit --%s" raises it.`, cause, job.TenantLimit, flag)
}

// explainOtherHold explains the holds that need nothing but the job.
func explainOtherHold(job *jsapi.JobInfo) string {
	switch job.HeldBy {
	case jsapi.HeldByMaxAckPending:
		return `The limit of running jobs is reached; "holdfast queue edit --max-running" raises it.`
	case jsapi.HeldByTenantMaxRunning:
		return explainTenantLimit(job, "Its tenant runs as many jobs as it may", "max-running")
	case jsapi.HeldByTenantRate:
		return explainTenantLimit(job, "Its tenant has used its rate", "rate")
	case jsapi.HeldByRate:
		return `The rate limit holds deliveries back; "holdfast queue edit --rate" raises it.`
	case jsapi.HeldByNoWorker:
		return "No worker is running a job or asking for one. Start a worker."
	case jsapi.HeldByWorkflowWorker:
		return "The workers that ask for jobs do not support workflows. Start one that uses a Holdfast library."
	case jsapi.HeldByFailedJob:
		return fmt.Sprintf("It is the failure task of job %d, and waits for that job's last lease to end.", job.Holder)
	case jsapi.HeldByChildren:
		return fmt.Sprintf("It is the failure task of job %d, and waits for that job's descendants to stop.", job.Holder)
	case jsapi.HeldByVersion:
		return "It is put off until a worker with its version is free. After a rollback, deploy at least that version."
	case jsapi.HeldByLeafnode:
		return "It is put off, because it is too large for the leafnode connections of the free workers."
	case jsapi.HeldByNoHandler:
		return "No worker knows its task, or one of its arguments. Check the name, or deploy the handler."
	case jsapi.HeldByUnreadable:
		return "It is put off, because a worker's code cannot continue it. After a rollback or a fix, it continues at its " +
			`due time, or at once with "holdfast job run". ` +
			"If its data is bad, cancel it, which runs its failure task."
	case jsapi.HeldByQuota:
		if job.State == jsapi.JobDelayed {
			return "It is postponed, because a full quota has no space for the state that it will save. " + quotaRemedy
		}
		return "The workers' slots are held by jobs that wait for a full quota to save their state. " + quotaRemedy
	case jsapi.HeldByBacklog:
		return "The workers are busy, or other jobs are ahead of it."
	default: // from a later release
		return "It is held by " + string(job.HeldBy) + "."
	}
}

func (q *queue) describeDelay(job *jsapi.JobInfo) string {
	command := func(verb string) string { return q.jobCommand(verb, job.Seq) }
	cause := "It is delayed"
	switch {
	case job.Forever:
		return "It waits to be finished, run or cancelled. To finish it: " + command("finish")
	case job.Sleeping:
		cause = "It sleeps"
	case job.HasFailed():
		cause = "It waits for a retry"
	}
	due := natsclient.Relative(job.Due, q.now().Add(-job.ClockOffset))
	return fmt.Sprintf("%s, and is due %s. To run it now: %s", cause, due, command("run"))
}

func (q *queue) describeWait(job *jsapi.JobInfo) string {
	if len(job.WaitingFor) == 0 {
		return "Its batches have ended, and it is being released."
	}
	return "It waits for the members of " + strings.Join(job.WaitingFor, ", ") + ". See: " +
		q.membersCommand(job.WaitingFor[0], job.Tenant)
}

func (q *queue) membersCommand(batch, tenant string) string {
	list := []string{"holdfast", "job", "ls", q.name, "--batch", batch}
	if tenant != "" {
		list = append(list, "--tenant", tenant)
	}
	return q.CommandLine(list...)
}

func explainEnd(job *jsapi.JobInfo) string {
	if job.KeptFor != 0 {
		return fmt.Sprintf("The death of job %d has cancelled it. A redrive of that job continues it.", job.KeptFor)
	}
	text := map[string]string{
		jsapi.JobReasonNak:        "Its last attempt failed.",
		jsapi.JobReasonTerm:       "A worker terminated it.",
		jsapi.JobReasonAckWait:    "The worker of its last attempt did not reply before the lease ended.",
		jsapi.JobReasonTimeout:    "Its last attempt exceeded its " + jsapi.HdrJobTimeout + ".",
		jsapi.JobReasonDependency: "A job that it waited for was not done. Redrive that job together with this one.",
		jsapi.JobReasonReplaced:   "A later job with its unique name has replaced it.",
	}[job.Reason]
	if job.State == jsapi.JobDead && job.Ended.IsZero() {
		text += ` It has not moved to the dead-letter stream yet; "holdfast queue info" says why.`
	}
	return text
}

// describeHolder describes the job that holds the key of a blocked one.
func (q *queue) describeHolder(ctx context.Context, job *jsapi.JobInfo) string {
	if job.Holder == 0 {
		return "An earlier job holds its key."
	}
	text := fmt.Sprintf("Job %d holds its key", job.Holder)
	holder, err := q.request(ctx, jsapi.VerbJobInfo, jsapi.JobRef{Seq: job.Holder})
	switch {
	case err == nil && holder.Ended.IsZero():
		return fmt.Sprintf("%s. That job is %s: %s.", text, holder.State, summarize(holder, q.now()))
	case err != nil && !jsapi.IsCode(err, jsapi.CodeNoMessageFound):
		return fmt.Sprintf("%s, and could not be read: %v", text, err)
	}
	release := []string{"holdfast", "queue", "release", q.name, "--key", job.Key}
	if job.Tenant != "" {
		release = append(release, "--tenant", job.Tenant)
	}
	return text + ". That job was removed, but its lease lasts. If its worker is dead: " + q.CommandLine(release...)
}

// describeSuccessor names the job that redrives have made of a dead one, if any.
func (q *queue) describeSuccessor(ctx context.Context, job *jsapi.JobInfo) string {
	latest := q.Jobs.FindRedriven(ctx, q.name, job)
	if latest == nil {
		return ""
	}
	return fmt.Sprintf("job %d, which is %s. See: %s", latest.Seq, latest.State, q.jobCommand("info", latest.Seq))
}

// describeLetter reports whether a job's dead letter still exists, and how to redrive it.
func (q *queue) describeLetter(ctx context.Context, job *jsapi.JobInfo) string {
	if job.DeadSeq == 0 {
		return ""
	}
	stream := q.info.Config.JobQueue().DeadLetter
	letter, err := q.Jobs.GetMessage(ctx, stream, job.DeadSeq)
	switch {
	case err != nil && !jsapi.IsCode(err, jsapi.CodeStreamNotFound):
		return fmt.Sprintf("%d, which could not be read: %v", job.DeadSeq, err)
	case letter == nil || jobclient.DecodeDeadLetter(&q.info.Config, letter).Seq != job.Seq:
		return fmt.Sprint(job.DeadSeq, ", which has been redriven or removed")
	}
	redrive := q.CommandLine("holdfast", "queue", "redrive", q.name, "--seq", strconv.FormatUint(job.DeadSeq, 10))
	hasSaved := job.Journal != nil || len(job.Checkpoint) > 0
	if job.FailureSeq != 0 && !hasSaved {
		return fmt.Sprintf("%d in %s. To retry the job once its failure job has ended: %s", job.DeadSeq, stream, redrive)
	}
	if job.FailureSeq != 0 {
		return fmt.Sprintf("%d in %s. Its failure task may have undone its steps. To start it over: %s --restart",
			job.DeadSeq, stream, redrive)
	}
	return fmt.Sprintf("%d in %s. To retry the job: %s", job.DeadSeq, stream, redrive)
}

// summarize returns in one line what a job is doing, or how it ended.
func summarize(job *jsapi.JobInfo, now time.Time) string {
	const textLength = 80
	var parts []string
	add := func(label, value string) {
		if value != "" && value != "-" {
			parts = append(parts, strings.TrimSpace(label+" "+natsclient.Clip(value, textLength)))
		}
	}
	add("", job.Pattern)
	add("ended", natsclient.Relative(job.Ended, now))
	add("worker", job.Worker)
	switch {
	case job.Quota != "":
		add("waits for a full quota:", job.Quota)
	case job.State == jsapi.JobRunning:
		add("started", natsclient.Relative(job.Started, now))
		add("lease ends", natsclient.Relative(job.LeaseEnd, now))
		add("progress", job.Progress)
	case jobclient.IsSuspended(job):
		add("waits for", jobclient.DescribeWaits(job.Waits...))
		add("due", natsclient.Relative(job.Due, now.Add(-job.ClockOffset)))
	case job.HeldBy == jsapi.HeldByFailedJob:
		add("waits for the lease of job", strconv.FormatUint(job.Holder, 10))
	case job.HeldBy == jsapi.HeldByChildren:
		add("waits for the descendants of job", strconv.FormatUint(job.Holder, 10))
	case job.PutOff != "":
		add("put off:", job.PutOff)
	case job.Holder != 0:
		add("key held by job", strconv.FormatUint(job.Holder, 10))
	case job.State == jsapi.JobWaiting:
		add("waits for", strings.Join(job.WaitingFor, ","))
	case job.WaitingForSignal != "":
		add("waits for signal", job.WaitingForSignal)
		add("times out", natsclient.Relative(job.Due, now.Add(-job.ClockOffset)))
	case job.Forever:
		add("", "waits to be finished")
	case job.State == jsapi.JobReady:
		wall := now.Add(-job.ClockOffset)
		if job.Due.After(wall) { // the estimate of the server's clock lags by the time that a reply takes
			wall = job.Due
		}
		add("due", natsclient.Relative(job.Due, wall))
		add("held by", string(job.HeldBy))
	case job.DeadSeq != 0:
		add("letter", strconv.FormatUint(job.DeadSeq, 10))
	case !job.State.Final():
		add("due", natsclient.Relative(job.Due, now.Add(-job.ClockOffset)))
	}
	add("batch", strings.Join(job.Batches, ","))
	add(summarizeOutcome(job))
	return shell.Dash(strings.Join(parts, ", "))
}

// summarizeOutcome returns a job's result or last error.
func summarizeOutcome(job *jsapi.JobInfo) (label, value string) {
	switch {
	case job.ResultTruncated && job.ResultError() == "":
		return "truncated result", unset.Text(job.Result)
	case job.ByHand != "":
		return "by hand:", strings.TrimSpace(job.ByHand + " " + string(job.Result))
	case job.State == jsapi.JobDone:
		return "result", unset.Text(job.Result)
	case jobclient.IsSuspended(job) && !job.Retrying(): // it has got past its last error
		return "", ""
	}
	last := natsclient.LastError(job)
	last.Text = errortext.Summary(last.Text)
	if !isFailing(job) {
		label = "earlier error"
	}
	return label, errorText(last)
}
