package queue

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// progressEvery is the pause between two lines of progress.
const progressEvery = 500 * time.Millisecond

// maxWarnings bounds the warnings of a redrive that sends one request for each letter.
const maxWarnings = 32

// redriven is the result of a redrive.
type redriven struct {
	Redriven   uint64             `json:"redriven"`
	Skipped    uint64             `json:"skipped"`
	SkippedFor jsapi.RedriveSkips `json:"skipped_for,omitzero"`
	// These five are those of the server's reply.
	Relatives uint64                 `json:"relatives,omitempty"`
	Resumed   uint64                 `json:"resumed,omitempty"`
	Already   bool                   `json:"already,omitempty"`
	Choices   []jsapi.RedriveChoice  `json:"choices,omitempty"`
	Warnings  []jsapi.RedriveWarning `json:"warnings,omitempty"`
	// FirstSeq and LastSeq bound the sequences of the new jobs, if the server reported them.
	FirstSeq uint64 `json:"first_seq,omitempty"`
	LastSeq  uint64 `json:"last_seq,omitempty"`
	// Letters are those that were moved or skipped, if they were selected one by one.
	Letters []redrivenLetter `json:"letters,omitempty"`
	// WithoutStep counts the skipped letters that lack a step of --forget, and stepErr describes the first.
	WithoutStep uint64 `json:"without_step,omitempty"`
	stepErr     error
}

type redrivenLetter struct {
	Seq     uint64 `json:"seq"`
	Job     uint64 `json:"job,omitempty"`
	Skipped bool   `json:"skipped,omitempty"`
	// Already is set if the letter had come back with a relative.
	Already bool `json:"already,omitempty"`
}

// Run moves dead letters back. It sends one request, or selects all letters first, so that jobs which die again
// meanwhile stay dead.
func (r *redriveCmd) Run(p *natsclient.Process) error {
	return run(p, &r.Client, func(ctx context.Context, c *client) error {
		queue, letters, err := c.lettersOf(ctx, r.Name)
		if err != nil {
			return err
		}
		if name := letters.Config.Name; queue == nil {
			return fmt.Errorf(`no queue uses the dead-letter stream %q; first run "holdfast queue add", or "edit" if the `+
				"queue exists, with %s --dead-letter %s",
				name, shell.Quote(letters.Config.DeadLetterFor()), shell.Quote(name))
		}
		line(c.Stderr, "%s holds %s.", letters.Config.Name, count(letters.State.Msgs, "dead letter"))
		var result redriven
		switch {
		case len(r.Seq) > 0:
			result, err = r.sendSequences(ctx, c, letters)
		case r.Match != r.serverMatch() || r.Group != "" || len(r.Forget) > 0:
			result, err = r.sendMatching(ctx, c, queue, letters)
		default:
			result, err = r.send(ctx, c, letters, 0)
		}
		if err != nil && result.Redriven+result.Skipped+result.Resumed == 0 {
			return natsclient.ExplainTenantScope(err)
		}
		for _, warning := range result.Warnings {
			line(c.Stderr, "Warning: %s.", warning.Text)
		}
		return errors.Join(err, result.stepErr, c.Print(result, func(w io.Writer) { result.describe(w, r.Name) }))
	})
}

// serverMatch returns the conditions that go into each request.
func (r *redriveCmd) serverMatch() natsclient.Match {
	if r.Match.Labels == "" {
		return natsclient.Match{}
	}
	return natsclient.Match{Labels: r.Match.Labels, Tenant: r.Match.Tenant}
}

func (r *redriven) describe(w io.Writer, queue string) {
	line(w, "Moved %s back to %s.", count(r.Redriven, "dead letter"), queue)
	if r.Relatives > 0 {
		line(w, "That includes %s that the selected jobs need.", count(r.Relatives, "dead relative"))
	}
	const maxListed = 20
	listed := r.Letters
	if len(listed) > maxListed {
		listed = nil
	}
	for _, letter := range listed {
		switch {
		case letter.Skipped:
			line(w, "Dead letter %d was skipped.", letter.Seq)
		case letter.Already:
			line(w, "Dead letter %d had already come back with a job that needs it.", letter.Seq)
		case letter.Job != 0:
			line(w, "Dead letter %d is now job %d.", letter.Seq, letter.Job)
		}
	}
	switch {
	case len(listed) > 0 || r.FirstSeq == 0:
	case r.FirstSeq == r.LastSeq:
		line(w, "It is now job %d.", r.FirstSeq)
	default:
		line(w, "The first is now job %d, and the last job %d.", r.FirstSeq, r.LastSeq)
	}
	if r.Resumed > 0 {
		line(w, "Resumed %s that their deaths had cancelled.", count(r.Resumed, "descendant"))
	}
	r.describeSkipped(w, queue)
}

func (r *redriven) describeSkipped(w io.Writer, queue string) {
	rest := r.Skipped
	explain := func(n uint64, cause string) {
		rest -= min(rest, n)
		if n > 0 {
			line(w, "Skipped and kept %d: %s.", n, cause)
		}
	}
	again := fmt.Sprintf(`. To run them, publish them again with new IDs and batch names; "holdfast queue dead %s --json" `+
		"prints their subjects, headers and payloads", shell.Quote(queue))
	explain(r.SkippedFor.Duplicate,
		"a stored job has the same Holdfast-Unique, or a later job has taken the Holdfast-Id. Redrive again when a stored "+
			"job has ended. If the later job is done, the letter needs no redrive, and --force would do its work twice")
	explain(r.SkippedFor.NotAccepted, `the queue no longer accepts the subject, size or priority; see "holdfast queue edit"`)
	explain(r.SkippedFor.BatchCancelled, "their batch was cancelled"+again)
	explain(r.SkippedFor.BatchForgotten, "their batch was forgotten, in a purge of the queue or after --batch-keep"+again)
	handled := "To run the job anyway, add --force"
	if len(r.Choices) > 0 {
		handled = fmt.Sprintf("Redrive the parent's dead letter %d instead, with --retry-failed, --restart or --replay",
			r.Choices[0].Letter)
	}
	explain(r.SkippedFor.Handled, "a parent workflow has handled the failure, and may have undone its other work. "+
		handled)
	explain(r.SkippedFor.FailureTask, "a failure task has not ended yet, or may have undone the job's steps. "+
		"Add --restart to run all steps again, or --force to continue after the saved ones")
	explain(r.SkippedFor.Children, "the job's death cancelled children that cannot continue. "+
		"Add --forget with the name of their map to start them again, --restart, or --force")
	explain(r.SkippedFor.Replay, "the job, or one that it needs, would die of a saved failure again. "+
		"Add --retry-failed, --restart or --replay, as the warning explains")
	explain(r.SkippedFor.Superseded, "a restarted ancestor does their work again, so they must not run. Delete the letters")
	explain(r.SkippedFor.Done, "the letter has the unread messages of a job that is done, which must not run again. "+
		`Read them with "holdfast job info", and delete the letter`)
	explain(r.WithoutStep, "the job lacks a step of --forget. Correct the name, or redrive it without that flag")
	explain(rest, "the server did not report the cause. If the leader has changed, redrive again to see it")
}

// add sums up the results of two requests.
func (r *redriven) add(one *redriven) {
	r.Redriven, r.Skipped = r.Redriven+one.Redriven, r.Skipped+one.Skipped
	r.FirstSeq, r.LastSeq = cmp.Or(r.FirstSeq, one.FirstSeq), max(r.LastSeq, one.LastSeq)
	r.SkippedFor.Duplicate += one.SkippedFor.Duplicate
	r.SkippedFor.NotAccepted += one.SkippedFor.NotAccepted
	r.SkippedFor.BatchForgotten += one.SkippedFor.BatchForgotten
	r.SkippedFor.BatchCancelled += one.SkippedFor.BatchCancelled
	r.SkippedFor.Handled += one.SkippedFor.Handled
	r.SkippedFor.FailureTask += one.SkippedFor.FailureTask
	r.SkippedFor.Children += one.SkippedFor.Children
	r.SkippedFor.Replay += one.SkippedFor.Replay
	r.SkippedFor.Superseded += one.SkippedFor.Superseded
	r.SkippedFor.Done += one.SkippedFor.Done
	r.WithoutStep, r.stepErr = r.WithoutStep+one.WithoutStep, cmp.Or(r.stepErr, one.stepErr)
	r.Choices = append(r.Choices, one.Choices...)
	r.Relatives += one.Relatives
	r.Resumed += one.Resumed
	for _, warning := range one.Warnings {
		if len(r.Warnings) < maxWarnings && !slices.Contains(r.Warnings, warning) {
			r.Warnings = append(r.Warnings, warning)
		}
	}
}

// addLetter adds the result of the request for one letter.
func (r *redriven) addLetter(seq uint64, one *redriven) {
	// A warning that this letter stays dead is out of date, or the letter's own result says more.
	r.Warnings = slices.DeleteFunc(r.Warnings, func(w jsapi.RedriveWarning) bool { return w.Letter == seq })
	r.add(one)
	letter := redrivenLetter{Seq: seq, Job: one.FirstSeq, Skipped: one.Skipped > 0, Already: one.Already}
	r.Letters = append(r.Letters, letter)
}

// sendSequences redrives the letters of --seq. It moves those that exist, and returns an error for the others.
func (r *redriveCmd) sendSequences(ctx context.Context, c *client, letters *jsapi.StreamInfo) (redriven, error) {
	sum, missing, err := r.sendEach(ctx, c, letters, r.Seq)
	if err == nil && len(missing) > 0 {
		err = fmt.Errorf(`%s; "holdfast queue dead" shows their numbers`, notFound("dead letter", missing))
	}
	return sum, err
}

// sendMatching redrives the letters that meet conditions which the server cannot check.
func (r *redriveCmd) sendMatching(ctx context.Context, c *client, queue, letters *jsapi.StreamInfo) (redriven, error) {
	var seqs []uint64
	var hasTenant bool
	search := letterSearch{
		Scan:  jobclient.Scan{Stream: letters, Filter: r.Filter, NewestFirst: true},
		queue: &queue.Config, match: &r.Match, group: r.Group,
	}
	if err := search.run(ctx, c, func(m *jsapi.StoredMsg, job *jsapi.JobInfo) bool {
		if job != nil {
			seqs, hasTenant = append(seqs, m.Sequence), hasTenant || job.Tenant != ""
		}
		return true
	}); err != nil {
		return redriven{}, err
	}
	if hasTenant && r.Match.Labels != "" && r.Match.Tenant == "" && !r.Scope.AllTenants {
		return redriven{}, natsclient.ErrTenantScope
	}
	slices.Reverse(seqs)
	sum, _, err := r.sendEach(ctx, c, letters, seqs) // a letter that has vanished since was handled by somebody else
	return sum, err
}

// sendEach redrives letters one by one, up to --limit. It also returns those that do not exist.
func (r *redriveCmd) sendEach(
	ctx context.Context, c *client, letters *jsapi.StreamInfo, seqs []uint64,
) (sum redriven, missing []uint64, err error) {
	reported := time.Now()
	skipped := map[uint64]redriven{}
	for _, seq := range seqs {
		if r.Limit != nil && sum.Redriven >= uint64(*r.Limit) {
			break
		}
		one, err := r.sendChecked(ctx, c, letters, seq)
		switch {
		case one.WithoutStep > 0, r.Redrive.RetryFailed && one.SkippedFor.Handled > 0:
			skipped[seq] = one // it may still come back with its parent
		case one.Redriven+one.Skipped+one.Resumed > 0 || one.Already:
			sum.addLetter(seq, &one)
		default:
			missing = append(missing, seq)
		}
		if one.Already && (r.Restart || len(r.Forget) > 0) {
			sum.add(&redriven{Warnings: []jsapi.RedriveWarning{{
				Text: fmt.Sprintf("dead letter %d has come back with all its saved steps", seq),
			}}})
		}
		if err != nil {
			return sum, missing, fmt.Errorf("stopped at dead letter %d: %w", seq, err)
		}
		if time.Since(reported) >= progressEvery {
			reported = time.Now()
			line(c.Stderr, "Moved %d of %d...", sum.Redriven, len(seqs))
		}
	}
	sum.addSkipped(ctx, c, letters, skipped)
	slices.SortFunc(sum.Letters, func(a, b redrivenLetter) int { return cmp.Compare(a.Seq, b.Seq) })
	return sum, missing, nil
}

// addSkipped adds the results of skipped letters, some of which may have come back with their parents since.
func (r *redriven) addSkipped(ctx context.Context, c *client, letters *jsapi.StreamInfo, skipped map[uint64]redriven) {
	for _, seq := range slices.Sorted(maps.Keys(skipped)) {
		one := skipped[seq]
		if r.Relatives > 0 {
			if letter, err := c.Jobs.Previews().GetMessage(ctx, letters.Config.Name, seq); letter == nil && err == nil {
				one = redriven{Already: true}
			}
		}
		r.addLetter(seq, &one)
	}
}

func (r *redriveCmd) stepNames() (names []string) {
	for _, step := range r.Forget {
		names = append(names, step.Text)
	}
	return names
}

// sendChecked redrives one letter, unless its job lacks a step of --forget.
func (r *redriveCmd) sendChecked(ctx context.Context, c *client, letters *jsapi.StreamInfo, seq uint64) (redriven, error) {
	if len(r.Forget) == 0 {
		return r.send(ctx, c, letters, seq)
	}
	letter, err := c.Jobs.Previews().GetMessage(ctx, letters.Config.Name, seq)
	if err != nil {
		return redriven{}, err
	}
	if letter != nil { // otherwise the server says whether it has come back with a relative
		switch err := c.Jobs.CheckSteps(ctx, r.Name, jobclient.DecodeDeadLetter(nil, letter).Seq, r.stepNames()...); {
		case errors.Is(err, jobclient.ErrNoStep):
			return redriven{Skipped: 1, WithoutStep: 1, stepErr: err}, nil
		case err != nil:
			return redriven{}, err
		}
	}
	return r.send(ctx, c, letters, seq)
}

// send requests the redrive of one letter, or with 0 of all that match.
func (r *redriveCmd) send(ctx context.Context, c *client, letters *jsapi.StreamInfo, seq uint64) (redriven, error) {
	req := r.Redrive.NewRequest()
	req.Forget = r.stepNames()
	req.Filter, req.Seq, req.Limit = r.Filter, seq, uint64(orZero(r.Limit))
	req.Restart, req.Force = r.Restart, r.Force
	match := r.serverMatch()
	req.Labels, req.Tenant, req.AllTenants = jsapi.Labels(match.Labels), string(match.Tenant), r.Scope.AllTenants
	return r.await(ctx, c, letters, &req)
}

// await sends a request, and waits for its result for as long as letters leave the dead-letter stream. After a
// leader change the server may first reply 10008, and then with the result if the new leader continues the work.
func (r *redriveCmd) await(
	ctx context.Context, c *client, letters *jsapi.StreamInfo, req *jsapi.RedriveRequest,
) (result redriven, err error) {
	subject := c.Subject(jsapi.VerbStreamRedrive, r.Name)
	body, err := json.Marshal(req)
	if err != nil {
		return result, err
	}
	inbox, replies := c.Conn.NewInbox(), make(chan *nats.Msg)
	unsubscribe, err := c.Conn.Listen(inbox, func(m *nats.Msg) {
		select {
		case replies <- m:
		case <-ctx.Done():
		}
	})
	if err != nil {
		return result, err
	}
	defer unsubscribe(0)
	if err := c.Conn.PublishRequest(subject, inbox, body); err != nil {
		return result, err
	}
	silence := c.Explain(ctx, subject, context.DeadlineExceeded)
	for progress := newProgress(letters); ; progress.poll(ctx, c) {
		result, err = nextResult(ctx, replies)
		switch {
		case errors.Is(context.Cause(ctx), shell.ErrInterrupted) && req.Seq == 0:
			return result, errors.New("interrupted; the server continues the redrive")
		case jsapi.IsCode(err, jsapi.CodeClusterNotAvail):
			silence = err
		case jsapi.IsCode(err, jsapi.CodeStreamStoreFailed):
			return result, fmt.Errorf("queue %q is full: %w; redrive the rest when workers have made room", r.Name, err)
		case !errors.Is(err, context.DeadlineExceeded):
			if err != nil {
				err = c.Explain(ctx, subject, err)
			}
			return result, err
		case time.Since(progress.at) >= c.Flags.Timeout:
			return result, fmt.Errorf("%w; letters may have been moved, and it is safe to repeat the command", silence)
		}
	}
}

func nextResult(ctx context.Context, replies <-chan *nats.Msg) (result redriven, err error) {
	ctx, cancel := context.WithTimeout(ctx, progressEvery)
	defer cancel()
	select {
	case m := <-replies:
		if transport.StatusText(m) == "503" {
			return result, nats.ErrNoResponders
		}
		err = jobclient.DecodeReply(m.Data, &result)
		return result, err
	case <-ctx.Done():
		return result, ctx.Err()
	}
}

// progress counts the letters that have left a dead-letter stream since a redrive began.
type progress struct {
	before *jsapi.StreamInfo
	last   jsapi.StreamState // at the previous poll
	moved  uint64
	at     time.Time // when moved last rose
}

func newProgress(letters *jsapi.StreamInfo) *progress {
	return &progress{before: letters, last: letters.State, at: time.Now()}
}

func (p *progress) poll(ctx context.Context, c *client) {
	now, err := c.Stream(ctx, p.before.Config.Name)
	if err != nil || now == nil {
		return // the redrive reports what matters
	}
	if p.count(&now.State) {
		line(c.Stderr, "Moved %d of %d...", p.moved, max(p.moved, p.before.State.Msgs))
	}
}

// restoreGap is the least number of sequences that a stream skips after a restore.
const restoreGap = 1_000_000_000

// count adds the letters that have left since the previous poll, and reports whether there were any.
func (p *progress) count(now *jsapi.StreamState) bool {
	held := p.last.Msgs
	if added := now.LastSeq - p.last.LastSeq; added < restoreGap {
		held += added
	}
	p.last = *now
	if held <= now.Msgs {
		return false
	}
	p.moved, p.at = p.moved+held-now.Msgs, time.Now()
	return true
}
