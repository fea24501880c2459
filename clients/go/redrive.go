package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// Redrive gives a dead job new attempts. The job keeps its ID, and a workflow continues after its saved steps. It gets a new
// sequence, but every Ref follows it, so [Ref.Result] then waits for the new outcome.
//
// The relatives that it needs come back too: its dead children and dependencies, and the children that its death has
// cancelled. Redriving one of those afterwards does nothing. What stays undone, such as a dead parent, is logged as a
// warning. The job itself stays dead, with a warning, if its cancelled children cannot continue.
//
// The error is [ErrRejected] if the job is not dead, if its dead letter was deleted or has expired, if its failure was
// handled, or if another job has its ID or unique name. The call needs the permissions of [Queue.Jobs] and
// [Queue.Redrive].
func (r *Ref[A, R]) Redrive(ctx context.Context) error { return r.RedriveWith(ctx, RedriveOptions{}) }

// RedriveOptions are the options of [Ref.RedriveWith] and [Queue.RedriveWith].
type RedriveOptions struct {
	_ struct{}

	// RetryFailed tries the step that a workflow died of again, even if other calls began after its failure. Of a map, only
	// the dead children run again. Do not set it if those calls have undone earlier work.
	RetryFailed bool
	// Restart runs every step again instead.
	Restart bool
	// Replay keeps that failure, for code that now catches it. Without one of these options, such a job is not redriven.
	Replay bool
	// Relatives is whether the dead children and dependencies that a job needs come back too. If it is nil they do.
	Relatives *bool
}

// RedriveWith is [Ref.Redrive] with options.
func (r *Ref[A, R]) RedriveWith(ctx context.Context, options RedriveOptions) error {
	var job jobInfo
	if err := r.call(ctx, "INFO", apiRequest{}, &job); err != nil {
		return err
	}
	return r.client.Queue(r.task.template.Queue).redriveJob(ctx, &job, options)
}

// A redriveNotReadyError is a rejection that is likely to end soon, so the redrive is tried again.
type redriveNotReadyError struct{ error }

// redriveJob retries a redrive for the time of the request timeout. It also succeeds if another request has redriven the job
// meanwhile, which may be an earlier try whose reply was lost.
func (q *Queue) redriveJob(ctx context.Context, job *jobInfo, options RedriveOptions) error {
	seq := job.Seq
	deadline := time.Now().Add(q.client.requestTimeout)
	for try := 0; ; try++ {
		redriven, err := q.tryRedrive(ctx, job, options)
		notReady, retry := errors.AsType[redriveNotReadyError](err)
		switch {
		case retry && time.Now().After(deadline):
			return notReady.error
		case retry:
			transport.Sleep(ctx, transport.Backoff(try)) // if ctx ends, the next request fails
		case redriven, err != nil:
			return err
		}
		request := apiRequest{Seq: seq, Follow: true, origin: job.origin()}
		job = &jobInfo{}
		if err := q.client.callAPI(ctx, "INFO", q.name, &request, job); err != nil {
			return err
		}
		if job.Seq != seq {
			return nil
		}
		if !retry {
			return rejectedf("job %d of queue %s has no dead letter: it was deleted or has expired; enqueue the job again",
				seq, q.name)
		}
	}
}

// tryRedrive asks the server once to redrive a job's dead letter. It returns false and no error if there is no such letter.
func (q *Queue) tryRedrive(ctx context.Context, job *jobInfo, options RedriveOptions) (redriven bool, err error) {
	name := fmt.Sprintf("job %d of queue %s", job.Seq, q.name)
	switch {
	case job.State != stateDead && job.RedrivenWith != 0:
		return true, nil
	case job.State != stateDead:
		return false, rejectedf("%s is %s, not dead; only a dead job can be redriven", name, job.State)
	case job.DeadSeq == 0 && job.Ended.IsZero(): // a job is dead shortly before its letter is stored
		return false, redriveNotReadyError{
			rejectedf(`%s has not reached the dead-letter stream; "holdfast queue info %s" says why`, name, q.name),
		}
	}
	if exists, err := q.hasDeadLetter(ctx, job); !exists {
		return false, err
	}
	reply, err := q.sendRedrive(ctx, &apiRequest{Seq: job.DeadSeq, origin: job.origin()}, options)
	switch {
	case reply.SkippedFor[skippedChildren] > 0: // the job stays dead, and the reply's warning says why
		return true, nil
	case errors.Is(err, ErrRejected) && strings.Contains(err.Error(), "another redrive of"): // a queue runs one at a time
		return false, redriveNotReadyError{err}
	case err == nil && reply.Redriven == 0 && reply.Skipped > 0:
		return false, rejectedf(`%s was not redriven: %s; "holdfast queue redrive %s --seq %d" names the remedy`,
			name, reply.skipCause(), q.name, job.DeadSeq)
	}
	return reply.Redriven > 0, err
}

// sendRedrive sends a request with its options, and logs the reply's warnings.
func (q *Queue) sendRedrive(ctx context.Context, request *apiRequest, how RedriveOptions) (reply redriveReply, err error) {
	if (how.RetryFailed && how.Replay) || (how.Restart && (how.RetryFailed || how.Replay)) {
		return reply, invalidf("RetryFailed, Restart and Replay exclude each other: set only one of them")
	}
	relatives := true
	request.Restart, request.Replay = how.Restart, how.Replay
	request.RetryFailed, request.Relatives = how.RetryFailed, cmp.Or(how.Relatives, &relatives)
	err = q.call(ctx, "REDRIVE", *request, &reply)
	for _, warning := range reply.Warnings {
		q.client.log().Warn("holdfast: "+warning.Text, "queue", q.name)
	}
	return reply, err
}

// hasDeadLetter reports whether the letter at the job's DeadSeq exists and belongs to the job. A dead-letter stream that was
// deleted and created again may have given that sequence to another job's letter.
func (q *Queue) hasDeadLetter(ctx context.Context, job *jobInfo) (bool, error) {
	if job.DeadSeq == 0 {
		return false, nil
	}
	var found listPage
	request := apiRequest{View: viewEnded, State: stateDead, From: int(job.DeadSeq), Limit: 1, origin: job.origin()}
	if err := q.call(ctx, "LIST", request, &found); err != nil {
		return false, err
	}
	return len(found.Jobs) > 0 && found.Jobs[0].Seq == job.Seq && found.Jobs[0].DeadSeq == job.DeadSeq, nil
}

// The reasons for which a redrive skips a dead letter.
const (
	skippedChildren    = "children"
	skippedDone        = "done"
	skippedDuplicate   = "duplicate"
	skippedFailureTask = "failure_task"
	skippedHandled     = "handled"
	skippedReplay      = "replay"
	skippedSuperseded  = "superseded"
)

type redriveReply struct {
	Redriven, Skipped int
	SkippedFor        map[string]int `json:"skipped_for"`
	Warnings          []redriveWarning
}

type redriveWarning struct{ Text string }

// skipCause explains why the only letter of a request was skipped.
func (r *redriveReply) skipCause() string {
	for reason := range r.SkippedFor {
		return describeSkip(reason)
	}
	return "the queue did not accept it"
}

func describeSkip(reason string) string {
	causes := map[string]string{
		skippedDone:        "it has the unread messages of a job that is done, which must not run again",
		skippedDuplicate:   "another job has its ID or unique name",
		skippedFailureTask: "its failure task has not ended, or may have undone its steps",
		skippedHandled:     "its parent has handled the failure",
		skippedSuperseded:  "a redrive has restarted its ancestor, which does its work again",
		skippedReplay:      "it would die of a saved failure again, so choose RetryFailed, Restart or Replay",
	}
	return cmp.Or(causes[reason], reason)
}
