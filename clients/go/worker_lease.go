package holdfast

import (
	"sync/atomic"
	"time"
)

const (
	// tick is how often a worker checks its leases and pulls.
	tick = 200 * time.Millisecond
	// maxRenewEvery is the longest time between two renewals, and so until a cancellation is noticed.
	maxRenewEvery = 5 * time.Second
	// stopMargin is the most time that a handler gets to return before a lease ends that cannot be renewed.
	stopMargin = 10 * time.Second
	// electionTime is how long a job continues without renewals, whatever its lease, while a server answers pings.
	electionTime = 15 * time.Second
)

// A lease is a worker's record of a running job.
type lease struct {
	replies *replyLane
	// backlog is the number of jobs that the delivery left in the queue.
	backlog uint64
	// hasSlot is set if the job got its slot when it arrived.
	hasSlot bool
	// suspending is set while a reply is on its way that may end the lease, so that losing it is no failure.
	suspending atomic.Bool
	// saving is set while the handler waits for the answer to a reply.
	saving atomic.Bool
	// revoked is set once an answer of the server has shown that the run is over.
	revoked atomic.Bool
	// stopped is when keepLeases saw that the handler must stop.
	stopped time.Time
	// nak is set while an abandoned handler keeps the lease.
	nak atomic.Pointer[pendingNak]
	// awaitsSuccess is set if an abandoned handler may still finish its job.
	awaitsSuccess atomic.Bool

	// The worker's mutex guards the rest.
	abandoned     bool
	renewing      bool
	sent, renewed time.Time // of the last renewal, and of the last confirmed one
	progress      *string   // as last sent
}

// keepLeases renews the leases of all running jobs and enforces their timeouts, until the worker has stopped. It never
// calls the connection, which blocks while it dials.
func (w *worker) keepLeases() {
	for {
		ackWait := w.info.Load().AckWait
		select {
		case <-time.After(min(tick, ackWait/6)):
		case <-w.stopped:
			return
		}
		now := time.Now()
		for _, job := range w.runningJobs() {
			if now.After(job.ctx.deadline) {
				job.stop(errTimeout)
			}
			switch {
			case job.ignoresStop(now):
				w.abandonJob(job)
			case !job.ended.Load():
				w.keepLease(job, ackWait)
			}
		}
		w.keepAbandonedLeases(ackWait)
		// On a slow link, an outcome may wait for longer than a lease.
		waiting, _ := w.replyBacklog()
		for _, r := range waiting {
			if r.job.ended.Load() {
				w.renewIfDue(r.job, ackWait)
			}
		}
		w.abortIfHung(now)
	}
}

// renewIfDue renews a lease if it is time, or the job's progress has changed. It returns the time since the last confirmed
// renewal.
func (w *worker) renewIfDue(job *Job, ackWait time.Duration) time.Duration {
	now := time.Now()
	l := &job.lease
	progress := job.progress.Load()
	w.mu.Lock()
	due := !l.renewing && (now.Sub(l.sent) >= min(ackWait/3, maxRenewEvery-tick) || progress != l.progress)
	if due {
		l.renewing = true
		l.sent = now
		l.progress = progress
	}
	unconfirmed := now.Sub(l.renewed)
	w.mu.Unlock()
	if due {
		job.sendReply("+WPI", nil, w.handleRenewalAnswer)
	}
	return unconfirmed
}

// keepLease renews a job's lease, and stops the job before an unconfirmed lease can expire.
func (w *worker) keepLease(job *Job, ackWait time.Duration) {
	unconfirmed := w.renewIfDue(job, ackWait)
	// If only this worker is cut off, the lease expires; if the whole cluster is down, it does not. The worker cannot
	// distinguish the two, and assumes the first. But while pings are answered, it allows the time for an election.
	if !w.OutlastOutages && unconfirmed >= ackWait-min(ackWait/3, stopMargin) &&
		(unconfirmed >= electionTime || w.pendingPingAge() > max(ackWait/4, time.Second)) {
		job.stop(errNotRenewed)
	}
}

func (w *worker) handleRenewalAnswer(r *reply) {
	job := r.job
	w.mu.Lock()
	job.lease.renewing = false
	if r.answer == "" {
		job.lease.renewed = r.sent
	}
	w.mu.Unlock()
	if !job.lease.suspending.Load() && !job.ended.Load() && job.stopIfRunOver(r.answer) && r.answer == answerLeaseLost {
		w.needsRedeclare.Store(true) // the queue's leases may have become shorter
	}
}

// pendingPingAge returns how long the current ping has been unanswered. If there is none, it starts one.
func (w *worker) pendingPingAge() time.Duration {
	if since := w.pingSince.Load(); since != nil {
		return time.Since(*since)
	}
	now := time.Now()
	w.pingSince.Store(&now)
	go func() {
		defer w.pingSince.Store(nil)
		for w.conn.RoundTrip(w.baseCtx) != nil {
			if !w.sleepUnlessStopped(tick) {
				return
			}
		}
	}()
	return 0
}

// sleepUnlessStopped waits for d, and reports whether the worker is still running.
func (w *worker) sleepUnlessStopped(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-w.stopped:
		return false
	}
}
