package holdfast

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

const (
	// abandonAfter is how long a handler gets to return after its context has ended.
	abandonAfter = 15 * time.Second
	// keepFor is how much longer an abandoned handler keeps its lease, if others wait for it.
	keepFor = time.Minute
	// minAbandoned is how many abandoned handlers a worker with few slots tolerates.
	minAbandoned = 10
	// giveUpAfter is how long a worker waits at its limit of abandoned handlers before Work returns.
	giveUpAfter = time.Minute
)

// ignoresStop reports whether the handler still runs abandonAfter after its timeout or the revocation of its lease.
// An outage does not count: a lease that cannot be renewed may still be valid, and a step cannot return before the server
// answers.
func (j *Job) ignoresStop(now time.Time) bool {
	l := &j.lease
	if l.stopped.IsZero() || l.saving.Load() {
		if l.revoked.Load() || now.After(j.ctx.deadline) {
			l.stopped = now
		}
		return false
	}
	return now.Sub(l.stopped) >= abandonAfter
}

// abandonJob frees the slot of a job whose handler does not return, and prepares its nak. Go cannot end the goroutine.
func (w *worker) abandonJob(job *Job) {
	cause, event := context.Cause(&job.ctx), "was stopped"
	if errors.Is(cause, errTimeout) {
		event = "timed out"
	}
	err := fmt.Errorf("the job %s, and its handler did not stop within %s, so it is abandoned; "+
		"make it return when its context ends (%w)", event, abandonAfter, cause)
	nak := &pendingNak{body: "-NAK " + errorText(err, job.secrets()), due: time.Now()}
	if job.isAwaited(cause) {
		nak.due = nak.due.Add(keepFor)
	}
	w.mu.Lock()
	_, running := w.running[job]
	if running {
		delete(w.running, job)
		job.lease.abandoned = true
		w.setAbandoned(append(w.abandoned, job))
		if !job.ended.Swap(true) {
			job.lease.nak.Store(nak)
			job.lease.awaitsSuccess.Store(!errors.Is(cause, errTimeout))
		}
	}
	w.mu.Unlock()
	if !running {
		return
	}
	w.signalWake()
	go w.logFailure(slog.LevelError, "job failed", job, err) // the application's logger must not delay renewals
}

// A pendingNak fails the job of an abandoned handler, when that returns or the nak is due.
type pendingNak struct {
	body string
	due  time.Time
}

// isAwaited reports whether the end of the lease may start the key's next job or the failure task, or let an erase or a
// restore continue.
func (j *Job) isAwaited(cause error) bool {
	return errors.Is(cause, ErrCancelled) || (j.Key != "" && errors.Is(cause, errTimeout))
}

// reportLateSuccess sends the ack of an abandoned handler, in place of its nak if that is pending. The ack finishes a job
// that was purged or has lost its lease.
func (j *Job) reportLateSuccess(result []byte) {
	if j.lease.awaitsSuccess.Load() {
		j.sendAck(result)
		j.lease.nak.Store(nil) // last, because a shutdown waits for it
	}
}

// sendPendingNak ends the lease of an abandoned handler, if it still has one.
func (j *Job) sendPendingNak() {
	if nak := j.lease.nak.Swap(nil); nak != nil {
		j.sendReply(nak.body, nil, j.checkOutcome)
	}
}

// keptJobs returns the jobs of abandoned handlers that still have their leases.
func (w *worker) keptJobs() []*Job {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.abandoned), func(job *Job) bool { return job.lease.nak.Load() == nil })
}

// keepAbandonedLeases renews those leases until their naks are due.
func (w *worker) keepAbandonedLeases(ackWait time.Duration) {
	for _, job := range w.keptJobs() {
		if nak := job.lease.nak.Load(); nak != nil && time.Now().Before(nak.due) {
			w.renewIfDue(job, ackWait)
		} else {
			job.sendPendingNak()
		}
	}
}

func (w *worker) maxAbandoned() int { return max(w.slots(), minAbandoned) }

// setAbandoned records the abandoned handlers that still run. The caller holds w.mu.
func (w *worker) setAbandoned(jobs []*Job) {
	var err error
	w.abandoned = jobs
	if len(jobs) >= w.maxAbandoned() {
		err = fmt.Errorf("%d abandoned handlers are still running; restart the process", len(jobs))
	}
	w.health.abandoned.set(err)
}

// abortIfHung stops a worker that has been at its limit of abandoned handlers for giveUpAfter. It counts only the handlers
// that are past their timeouts, because one that ignores a cancellation may still return before then.
func (w *worker) abortIfHung(now time.Time) {
	err := w.health.abandoned.failureFor(giveUpAfter)
	if err == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	hung := 0
	for _, job := range w.abandoned {
		if now.After(job.ctx.deadline) {
			hung++
		}
	}
	if hung >= w.maxAbandoned() {
		w.abort(fmt.Errorf("holdfast: the worker of %s cannot take jobs: %w", w.queue, err))
	}
}
