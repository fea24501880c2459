package loop

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const (
	defaultAbandonAfter = 15 * time.Second
	// keepFor is how much longer an abandoned handler keeps its lease, if others wait for it.
	keepFor = time.Minute
	// minAbandoned is how many abandoned handlers a worker with few slots tolerates.
	minAbandoned = 10
	// giveUpAfter is how long a worker waits at its limit of abandoned handlers before it fails.
	giveUpAfter = time.Minute
)

func (w *Worker) abandonAfter() time.Duration {
	return cmp.Or(w.config.AbandonAfter, defaultAbandonAfter)
}

// ignoresStop reports whether the handler still runs some time after its timeout or the revocation of its lease.
// An outage does not count: a lease that cannot be renewed may still be valid, and a step cannot return before the server
// answers.
func (l *Lease) ignoresStop(now time.Time, after time.Duration) bool {
	if l.stopped.IsZero() || l.saving.Load() {
		if l.revoked.Load() || l.ctx.isOverdue(now) {
			l.stopped = now
		}
		return false
	}
	return now.Sub(l.stopped) >= after
}

// abandonJob frees the slot of a job whose handler does not return, and prepares its nak. Go cannot end the goroutine.
func (w *Worker) abandonJob(l *Lease) {
	cause, event := l.Cause(), "was stopped"
	if errors.Is(cause, ErrTimeout) {
		event = "timed out"
	}
	err := fmt.Errorf("the job %s, and its handler did not stop within %s, so it is abandoned; "+
		"make it return when its context ends (%w)", event, w.abandonAfter(), cause)
	nak := &pendingNak{body: "-NAK " + l.Job.ErrorText(err), due: time.Now()}
	if l.isAwaited(cause) {
		nak.due = nak.due.Add(keepFor)
	}
	w.mu.Lock()
	_, running := w.running[l]
	if running {
		delete(w.running, l)
		l.abandoned = true
		w.setAbandoned(append(w.abandoned, l))
		if !l.Ended.Swap(true) {
			l.nak.Store(nak)
			l.awaitsSuccess.Store(!errors.Is(cause, ErrTimeout))
		}
	}
	w.mu.Unlock()
	if !running {
		return
	}
	w.signalWake()
	go l.Job.Report(err) // the application's logger must not delay renewals
}

// A pendingNak fails the job of an abandoned handler, when that returns or the nak is due.
type pendingNak struct {
	body string
	due  time.Time
}

// isAwaited reports whether the end of the lease may start the key's next job or the failure task, or let an erase or a
// restore continue.
func (l *Lease) isAwaited(cause error) bool {
	return errors.Is(cause, ErrCancelled) || (wire.FindHeader(l.headers, headerKey) != "" && errors.Is(cause, ErrTimeout))
}

// SendLateSuccess sends the ack of an abandoned handler, in place of its nak if that is pending. The ack finishes a job
// that was purged or has lost its lease.
func (l *Lease) SendLateSuccess(sendAck func()) {
	if l.awaitsSuccess.Load() {
		sendAck()
		l.nak.Store(nil) // last, because a shutdown waits for it
	}
}

// sendPendingNak ends the lease of an abandoned handler, if it still has one.
func (l *Lease) sendPendingNak() {
	if nak := l.nak.Swap(nil); nak != nil {
		l.Send(nak.body, "", CheckOutcome)
	}
}

// keptJobs returns the jobs of abandoned handlers that still have their leases.
func (w *Worker) keptJobs() []*Lease {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.abandoned), func(l *Lease) bool { return l.nak.Load() == nil })
}

// keepAbandonedLeases renews those leases until their naks are due.
func (w *Worker) keepAbandonedLeases(ackWait time.Duration) {
	for _, l := range w.keptJobs() {
		if nak := l.nak.Load(); nak != nil && time.Now().Before(nak.due) {
			w.renewIfDue(l, ackWait)
		} else {
			l.sendPendingNak()
		}
	}
}

func (w *Worker) maxAbandoned() int { return max(w.config.Slots(), minAbandoned) }

// setAbandoned records the abandoned handlers that still run. The caller holds w.mu.
func (w *Worker) setAbandoned(jobs []*Lease) {
	var err error
	w.abandoned = jobs
	if len(jobs) >= w.maxAbandoned() {
		err = fmt.Errorf("%d abandoned handlers are still running; restart the process", len(jobs))
	}
	w.health.abandoned.set(err)
}

// abortIfHung stops a worker that has been at its limit of abandoned handlers for giveUpAfter. It counts only the handlers
// that are past their timeouts, because one that ignores a cancellation may still return before then.
func (w *Worker) abortIfHung(now time.Time) {
	err := w.health.abandoned.failureFor(giveUpAfter)
	if err == nil || !w.config.GivesUp {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	hung := 0
	for _, l := range w.abandoned {
		if l.ctx.isOverdue(now) {
			hung++
		}
	}
	if hung >= w.maxAbandoned() {
		w.owner.Abort(fmt.Errorf("holdfast: the worker of %s cannot take jobs: %w", w.config.Queue, err))
	}
}
