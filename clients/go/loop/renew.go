package loop

import (
	"strings"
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

// keepLeases renews the leases of all running jobs and enforces their timeouts, until the worker has stopped. It never
// calls the connection, which blocks while it dials.
func (w *Worker) keepLeases() {
	for {
		ackWait := w.consumer.Load().AckWait
		select {
		case <-time.After(min(tick, ackWait/6)):
		case <-w.stopped:
			return
		}
		w.mu.Lock()
		now := time.Now()
		w.freezes.observe(now, ackWait)
		w.mu.Unlock()
		for _, l := range w.runningJobs() {
			if l.ctx.isOverdue(now) {
				l.stop(ErrTimeout)
			}
			switch {
			case l.ignoresStop(now, w.abandonAfter()):
				w.abandonJob(l)
			case !l.Ended.Load():
				w.keepLease(l, ackWait)
			}
		}
		w.keepAbandonedLeases(ackWait)
		// On a slow link, an outcome may wait for longer than a lease.
		waiting, _ := w.replyBacklog()
		for _, r := range waiting {
			if r.Lease.Ended.Load() {
				w.renewIfDue(r.Lease, ackWait)
			}
		}
		w.abortIfHung(now)
	}
}

// renewIfDue renews a lease if it is time, or the job's progress has changed. It returns the time since the last confirmed
// renewal.
func (w *Worker) renewIfDue(l *Lease, ackWait time.Duration) time.Duration {
	now := time.Now()
	progress := l.progress.Load()
	w.mu.Lock()
	due := !l.renewing && (now.Sub(l.sent) >= min(ackWait/3, maxRenewEvery-tick) || progress != l.sentProgress)
	if due {
		l.renewing = true
		l.sent = now
		l.sentProgress = progress
	}
	unconfirmed := now.Sub(l.renewed)
	w.mu.Unlock()
	if due {
		l.Send("+WPI", "", w.handleRenewalAnswer)
	}
	return unconfirmed
}

// renewBeforeStart renews the lease of a last attempt, and reports whether its job may start. The server then knows that a
// job whose lease expires without a renewal has not started.
func (w *Worker) renewBeforeStart(l *Lease) bool {
	if !strings.Contains(l.headers, headerRenewFirst) {
		return true
	}
	r := l.Await("+WPI", "")
	if r.Answer != "" {
		return false
	}
	w.mu.Lock()
	l.renewed = r.sent
	w.mu.Unlock()
	return l.Cause() == nil
}

// keepLease renews a job's lease, and stops the job before an unconfirmed lease can expire.
func (w *Worker) keepLease(l *Lease, ackWait time.Duration) {
	unconfirmed := w.renewIfDue(l, ackWait)
	// If only this worker is cut off, the lease expires; if the whole cluster is down, it does not. The worker cannot
	// distinguish the two, and assumes the first. But while pings are answered, it allows the time for an election.
	if !w.config.OutlastOutages && unconfirmed >= ackWait-min(ackWait/3, stopMargin) &&
		(unconfirmed >= electionTime || w.pendingPingAge() > max(ackWait/4, time.Second)) {
		l.stop(ErrNotRenewed)
	}
}

func (w *Worker) handleRenewalAnswer(r *Reply) {
	l := r.Lease
	w.mu.Lock()
	l.renewing = false
	if r.Answer == "" {
		l.renewed = r.sent
	}
	w.mu.Unlock()
	if !l.Suspending.Load() && !l.Ended.Load() && l.StopIfRunOver(r.Answer) && r.Answer == AnswerLeaseLost {
		w.mayHaveChanged.Store(true) // the queue's leases may have become shorter
	}
}

// pendingPingAge returns how long the current ping has been unanswered. If there is none, it starts one.
func (w *Worker) pendingPingAge() time.Duration {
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
