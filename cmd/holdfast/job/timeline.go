package job

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
)

// pageSize returns the number of entries to read.
func (f timelineFlags) pageSize() int {
	if f.Limit < 0 {
		return math.MaxInt
	}
	return cmp.Or(f.Limit, jobclient.TimelinePage)
}

// readTimeline returns the page that the flags select, or nil for a job without a journal.
func (q *queue) readTimeline(ctx context.Context, job *jsapi.JobInfo, f timelineFlags) (*jobclient.Timeline, error) {
	if job.Journal == nil && job.DeadSeq != 0 { // it may be known only from its dead letter
		dead, err := q.Jobs.FindDeadWorkflow(ctx, q.name, job.Seq)
		if err != nil {
			return nil, err
		}
		if dead != nil && dead.DeadSeq == job.DeadSeq {
			job.Journal, job.HasOutput = dead.Journal, job.HasOutput || dead.HasOutput
		}
	}
	first := 0
	if f.From != nil {
		first = *f.From
	}
	page, err := q.Jobs.ReadTimeline(ctx, q.name, job, first, f.pageSize())
	switch {
	case err != nil:
	case page == nil && f != timelineFlags{}:
		natsclient.Line(q.Stderr, "Job %d has no timeline, so --from and --limit have no effect.", job.Seq)
	case page != nil && first > page.Entries:
		err = fmt.Errorf("--from %d is past the end: the timeline of job %d ends at entry %d", first, job.Seq, page.Entries)
	}
	return page, err
}

// jobCommand returns a command about one job, for the user to copy.
func (q *queue) jobCommand(verb string, seq uint64, args ...string) string {
	words := append([]string{"holdfast", "job", verb, q.name, strconv.FormatUint(seq, 10)}, args...)
	return q.CommandLine(append(words, "--by-seq")...)
}

// describeTimeline writes a page as a table, and then the commands that lead on from it.
func (q *queue) describeTimeline(w io.Writer, job *jsapi.JobInfo, page *jobclient.Timeline, size int) {
	if len(page.Events) > 0 {
		natsclient.Line(w, "\nTimeline, entries %d to %d of %d:", page.First, page.Last, page.Entries)
		natsclient.Line(w, "ENTRY\tTIME\tKIND\tNAME\tTOOK\tOUTCOME")
	}
	for _, e := range page.Events {
		took := "-"
		if d := time.Duration(e.Took) * time.Millisecond; d >= time.Minute {
			took = natsclient.RoughDuration(d)
		} else if d > 0 {
			took = d.String()
		}
		natsclient.Line(w, "%d\t%s\t%s\t%s\t%s\t%s", e.Entry, e.Time.Format(time.RFC3339), e.Kind, shell.Dash(e.Name), took,
			describeOutcome(e))
	}
	for _, e := range page.Events {
		if e.Kind == "quarantined" && !job.State.Final() {
			natsclient.Line(w, "To send entry %d again, with its value or the handler corrected: %s", e.Entry,
				q.resendCommand(job.Seq, e))
		}
	}
	pageCommand := func(from, limit int) string {
		return q.jobCommand("info", job.Seq, "--from", strconv.Itoa(from), "--limit", strconv.Itoa(limit))
	}
	if earlier := min(page.First-1-page.Omitted, size); earlier > 0 {
		natsclient.Line(w, "Earlier entries: %s", pageCommand(page.First-earlier, earlier))
	} else if page.Omitted > 0 {
		natsclient.Line(w, "The record had no space for the entries up to %d.", page.Omitted)
	}
	if 0 < page.Last && page.Last < page.Entries {
		natsclient.Line(w, "Later entries: %s", pageCommand(page.Last+1, size))
	}
}

func describeOutcome(e *jobclient.Event) string {
	const valueLength = 100 // --json has all of it
	value := natsclient.Clip(unset.Text(e.Value)+string(e.Data), valueLength)
	failure := natsclient.Clip(e.Error, shownValue)
	switch {
	case failure == "":
	case e.Kind == "step" && e.State == "done":
		value += " (earlier error: " + failure + ")"
	case value != "":
		value = failure + " (" + value + ")"
	default:
		value = failure
	}
	if e.Batch != "" {
		value += " (batch " + e.Batch + ")"
	}
	if value == "" || strings.HasPrefix(value, " (") {
		return e.Status + value
	}
	return e.Status + ": " + value
}

// resendCommand has a placeholder for a quarantined value that is not JSON, or would not survive being printed and copied.
func (q *queue) resendCommand(seq uint64, e *jobclient.Event) string {
	value := string(e.Data)
	if !json.Valid(e.Data) || len(value) > shownValue || natsclient.Printable(value) != value {
		value = "JSON"
	}
	if e.Ask != "" {
		return q.answerCommand(e.Ask)
	}
	if e.Topic != "" {
		return q.jobCommand("send", seq, e.Topic, value)
	}
	return q.jobCommand("signal", seq, e.Signal, value)
}

// describeWorkflow writes the rows of a job's checkpoint, signals, waits, asks, unread messages and failure job.
func (q *queue) describeWorkflow(job *jsapi.JobInfo, row func(name, value string)) {
	if job.Version != 0 {
		row("Version", strconv.Itoa(job.Version))
	}
	describeSteps(job, row)
	for _, wait := range job.Waits[:min(len(job.Waits), shownWaits)] {
		text := wait.Name + ": for " + jobclient.DescribeWaits(wait)
		if wait.Until != 0 {
			text += ", until " + natsclient.When(time.UnixMilli(wait.Until), q.now())
		}
		row("Wait", text)
	}
	if more := len(job.Waits) - shownWaits; more > 0 {
		row("Wait", fmt.Sprint(more, " more, which --json lists"))
	}
	for _, ask := range job.Asks {
		question := jobclient.QuestionText(ask.Question, "")
		row("Ask", fmt.Sprintf("%s (%s): %s", ask.Name, ask.ID, natsclient.Clip(question, shownValue)))
		row("Ask takes", jobclient.DescribeAnswer(&ask))
		row("Answer rejected", ask.Rejected)
	}
	for _, topic := range slices.Sorted(maps.Keys(job.Unread)) {
		row("Unread", natsclient.Count(uint64(job.Unread[topic]), "message")+" on "+topic)
	}
	for _, m := range job.UnreadMessages {
		value := natsclient.Clip(unset.Text(m.Value), shownValue)
		row("Message", fmt.Sprintf("%s on %s: %s", m.Time.Format(time.RFC3339), m.Topic, value))
	}
	if job.FailureSeq != 0 {
		row("Failure task", fmt.Sprintf("job %d. See: %s", job.FailureSeq, q.jobCommand("info", job.FailureSeq)))
	}
	if job.FailureOf != 0 {
		row("Failure of", fmt.Sprintf("job %d. See: %s", job.FailureOf, q.jobCommand("info", job.FailureOf)))
	}
}

// shownWaits bounds the rows of a job with very many timers.
const shownWaits = 100

// explainWaits says what a suspended workflow waits for, and how to end its first wait.
func (q *queue) explainWaits(job *jsapi.JobInfo) string {
	text := "It waits for " + jobclient.DescribeWaits(job.Waits...) + ". "
	// Moving a deadline may time out another wait, so a wait that can be answered comes first.
	takesValue := func(w jsapi.JobWait) bool { return len(w.Signals)+len(w.Topics)+len(w.Ask) > 0 }
	switch wait := job.Waits[max(slices.IndexFunc(job.Waits, takesValue), 0)]; {
	case wait.Ask != "":
		return text + "To answer: " + q.answerCommand(wait.Ask)
	case len(wait.Signals) > 0:
		return text + "To send a signal: " + q.jobCommand("signal", job.Seq, wait.Signals[0], "JSON")
	case len(wait.Topics) > 0:
		return text + "To send a message: " + q.jobCommand("send", job.Seq, wait.Topics[0], "JSON")
	case wait.Batch != "":
		return text + "See: " + q.membersCommand(wait.Batch, job.Tenant)
	}
	first := slices.MinFunc(job.Waits, func(a, b jsapi.JobWait) int { return cmp.Compare(a.Until, b.Until) })
	return text + "To end its earliest wait now: " + q.jobCommand("run", job.Seq, "--wait", first.Name)
}
