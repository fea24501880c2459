package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/outcome"
)

// readChanges asks the cluster at --admin for the queue's erasures and, with --into, for the settings of its tenants.
func (c *QueueCmd) readChanges(ctx context.Context, q *foundQueue) error {
	route := "erasures"
	if c.Into != 0 {
		route += "?tenants"
	}
	changes, err := postSavedJobs[ingress.QueueChanges](ctx, &c.Client, route, q.pageOf(nil))
	if err != nil {
		return fmt.Errorf("cannot find what was erased since the backup: %w", err)
	}
	q.erasures.AddRow(changes.Erasures)
	q.tenants = changes.Tenants
	return nil
}

// findErased lists the jobs and schedules of the backup that were erased.
func (q *foundQueue) findErased() {
	marks := q.erasures.After(q.undoneUpTo)
	for i := range q.jobs {
		job := &q.jobs[i]
		info := &jsapi.JobInfo{Seq: job.Seq, Published: time.Unix(0, job.Published), Tenant: job.Tenant, ID: job.ID}
		if marks.Covers(q.lineage, info) {
			q.Erased = append(q.Erased, job.Seq)
		}
	}
}

// findEnded asks the cluster at --admin what has become of the backup's jobs and dead letters. It calls keepAlive between
// its requests.
func (c *QueueCmd) findEnded(ctx context.Context, env *shell.Env, q *foundQueue, keepAlive func() error) error {
	letters, err := c.findAll(ctx, env, q, q.letters, keepAlive)
	if err != nil {
		return fmt.Errorf("cannot find the dead letters that were redriven since the backup: %w", err)
	}
	q.outcomes = slices.DeleteFunc(letters, func(o outcome.Outcome) bool {
		return o.Kind == outcome.Dead || o.Kind == outcome.Cancelled // their letters come back
	})
	found, err := c.findAll(ctx, env, q, q.jobs, keepAlive)
	if err != nil {
		return fmt.Errorf("cannot find the jobs that have ended since the backup: %w", err)
	}
	q.Ended, q.Cancelled = make(map[outcome.Kind][]uint64), nil
	for _, o := range found {
		if o.Kind == outcome.Cancelled {
			q.Cancelled = append(q.Cancelled, o.Seq)
			continue
		}
		q.Ended[o.Kind] = append(q.Ended[o.Kind], o.Seq)
		if c.givesOutcomes(q) {
			q.outcomes = append(q.outcomes, o)
		}
	}
	fired, err := c.findFired(ctx, env, q, keepAlive)
	if err != nil {
		return fmt.Errorf("cannot find the firings of schedules since the backup: %w", err)
	}
	for _, o := range fired {
		q.Ended[o.Kind] = append(q.Ended[o.Kind], o.Seq)
	}
	if c.SkipEnded {
		q.outcomes = append(q.outcomes, fired...)
	}
	return nil
}

// givesOutcomes reports whether the command must send outcomes. Otherwise the restored history gets their records.
func (c *QueueCmd) givesOutcomes(q *foundQueue) bool {
	return c.SkipEnded && (c.Into != 0 || !q.hasHistory)
}

// findAll returns the outcomes of the jobs that have one.
func (c *QueueCmd) findAll(
	ctx context.Context, env *shell.Env, q *foundQueue, jobs []savedJob, keepAlive func() error,
) (all []outcome.Outcome, _ error) {
	report, asked := newProgress(env.Stderr, "Looking for ended jobs"), 0
	report.next, report.unit = time.Now().Add(time.Second), "jobs"
	defer report.endLine()
	for page := range slices.Chunk(jobs, jobclient.MaxSavedJobs) {
		report.update(uint64(asked), uint64(len(jobs)), int64(asked))
		asked += len(page)
		found, err := c.findOutcomes(ctx, env, q.pageOf(page), keepAlive)
		if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(found, func(o outcome.Outcome) bool {
			return o.Kind == outcome.Stored && c.Into == 0 // a queue that is replaced has no jobs by then
		})...)
	}
	return all, nil
}

// findOutcomes waits up to --timeout until no worker runs a removed job of the page, because the worker may still finish it.
func (c *QueueCmd) findOutcomes(
	ctx context.Context, env *shell.Env, page *jobclient.SavedJobs, keepAlive func() error,
) ([]outcome.Outcome, error) {
	for began, announced := time.Now(), false; ; announced = true {
		found, err := postSavedJobs[[]outcome.Outcome](ctx, &c.Client, "outcomes", page)
		if err == nil {
			err = keepAlive()
		}
		running := slices.IndexFunc(found, func(o outcome.Outcome) bool { return o.Kind == outcome.Running })
		if err != nil || running < 0 || c.DryRun || !c.SkipEnded {
			return found, err
		}
		reason := fmt.Sprintf("a worker still runs the removed job %d", found[running].Last.Seq)
		if time.Since(began) > c.Client.Timeout {
			return nil, fmt.Errorf("%s; stop that worker, or raise --timeout", reason)
		}
		if !announced {
			_, _ = fmt.Fprintf(env.Stderr, waitingText+"\n", c.Client.Timeout, reason) // the reader may be gone
		}
		if !transport.Sleep(ctx, repeatAfter) {
			return nil, ctx.Err()
		}
	}
}

func (q *foundQueue) pageOf(jobs []savedJob) *jobclient.SavedJobs {
	page := &jobclient.SavedJobs{Account: q.Account, Queue: q.Queue}
	for i := range jobs {
		page.Jobs = append(page.Jobs, jobs[i].Job)
	}
	return page
}

// postSavedJobs repeats a request through a leader change, for up to --timeout.
func postSavedJobs[Reply any](
	ctx context.Context, client *operate.Flags, route string, page *jobclient.SavedJobs,
) (reply Reply, _ error) {
	body, err := json.Marshal(page)
	if err != nil {
		return reply, err
	}
	ctx, cancel := context.WithTimeout(ctx, client.Timeout)
	defer cancel()
	for {
		resp, err := client.SendBody(ctx, http.MethodPost, client.Admin, "/restore-queue/"+route, bytes.NewReader(body))
		if err != nil {
			return reply, err
		}
		switch resp.StatusCode {
		case http.StatusOK:
			err = json.NewDecoder(resp.Body).Decode(&reply)
		case http.StatusNotFound, http.StatusMethodNotAllowed:
			err = errCannotRestore(resp)
		default:
			err = operate.ReplyError(resp)
		}
		_ = resp.Body.Close() // read only
		if resp.StatusCode != http.StatusServiceUnavailable {
			return reply, err
		}
		if !transport.Sleep(ctx, repeatAfter) {
			return reply, err
		}
	}
}

func (c *QueueCmd) printEnded(env *shell.Env, q *foundQueue) {
	switch {
	case len(q.Ended) == 0:
	case c.SkipEnded:
		env.Line("These jobs do not run again:")
	default:
		env.Line("These jobs run again, because of --no-skip-ended:")
	}
	for _, kind := range []struct {
		kind  outcome.Kind
		label string
	}{
		{outcome.Done, "Done since"},
		{outcome.Dead, "Dead since"},
		{outcome.Handled, "Failure task ran"},
		{outcome.Stored, "Still in the queue"},
		{outcome.Running, "If they finish now"},
	} {
		if sequences := q.Ended[kind.kind]; len(sequences) > 0 {
			env.Line("  %-18s  %d (%s)", kind.label, len(sequences), formatRuns(sequences))
		}
	}
	if sequences := q.Ended[outcome.Fired]; len(sequences) > 0 {
		env.Line("  The finished firings of these schedules: %s", formatRuns(sequences))
	}
}

func printCancelled(env *shell.Env, q *foundQueue) {
	if len(q.Cancelled) > 0 {
		env.Line("These jobs come back, so cancel them again unless their cancel was the mistake:")
		env.Line("  Cancelled since     %d (%s)", len(q.Cancelled), formatRuns(q.Cancelled))
	}
}

func (c *QueueCmd) printErased(env *shell.Env, q *foundQueue) {
	isUncounted := c.DryRun && len(q.erasures.After(max(q.undoneUpTo, q.Created.UnixNano()))) > 0
	switch omitted := q.Omitted; {
	case len(q.Erased) == 0 && omitted == (restored.Omitted{}) && !isUncounted:
		return
	case c.IncludeErased:
		env.Line("These erased jobs come back, because of --include-erased:")
	default:
		env.Line("This data was erased and is omitted, unless you add --include-erased:")
	}
	if len(q.Erased) > 0 {
		env.Line("  Jobs and schedules  %d (%s)", len(q.Erased), formatRuns(q.Erased))
	}
	if isUncounted {
		env.Line("  Any erased dead letters, history records and settings, which only the restore counts")
	}
	if omitted := q.Omitted; omitted != (restored.Omitted{}) {
		env.Line("  Dead letters        %d\n  History records     %d\n  Tenants' settings   %d",
			omitted.DeadLetters, omitted.Records, omitted.Settings)
	}
}

// formatRuns prints ascending sequences as in "1-10, 14".
func formatRuns(sequences []uint64) string {
	var runs []string
	for len(sequences) > 0 {
		length := 1
		for length < len(sequences) && sequences[length] == sequences[0]+uint64(length) {
			length++
		}
		run := fmt.Sprint(sequences[0])
		if length > 1 {
			run += fmt.Sprint("-", sequences[length-1])
		}
		runs, sequences = append(runs, run), sequences[length:]
	}
	return strings.Join(runs, ", ")
}
