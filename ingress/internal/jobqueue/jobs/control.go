package jobs

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Snooze ends a lease without using an attempt. The job runs again after the delay, and keeps its key.
func (s *Scheduler) Snooze(seq, consumerSeq uint64, delay time.Duration, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return Result{Outcome: LeaseLost}
	}
	if !s.endAttempt(l) {
		return s.result(l, Gone)
	}
	e := l.entry
	s.refundAttempt(&e)
	e.suspicion, e.backoff = suspicion{}, false
	s.resumeAfter(e, int64(delay))
	s.offerKey(e.key)
	return s.result(l, Retrying)
}

// refundAttempt uncounts a delivery that a late ack can still finish.
func (s *Scheduler) refundAttempt(e *entry) {
	s.uncountDelivery(e)
	e.snoozed = true
}

// ParseDelay reads the delay of a snooze or a move. It returns false unless that is from 0s to 8784h.
func ParseDelay(arg string) (time.Duration, bool) {
	d, err := jsapi.ParseDuration(arg)
	return d, err == nil && d >= 0 && d <= jsapi.MaxJobDelay
}

// Move changes the time from which a waiting job may run. A blocked job stays blocked. It returns false if the job is
// running, dead or not indexed.
func (s *Scheduler) Move(job *Job, due, now int64) bool {
	s.advance(now)
	if due == job.Due { // the time follows from its message again
		return s.move(job, due, wait{})
	}
	return s.move(job, due, s.waitUntil(due))
}

func (s *Scheduler) move(job *Job, due int64, w wait) bool {
	e, where := s.locate(job)
	keepsPlace := e.resumed && s.correctedDue(job, &e) <= s.clock
	e.wait = w
	switch due = max(due, s.clock); where {
	case inChain:
		e.at, s.dirty = due, true
		s.rechain(&e)
	case inParking:
		e.at, e.backoff, s.dirty = due, false, true
		s.putJobRow(&e)
	case inLane:
		if keepsPlace && due == s.clock {
			break // it would only lose its place
		}
		s.dequeue(&e)
		e.backoff = false
		s.resume(e, due)
	default:
		return false
	}
	return true
}

// RetryNow ends the backoff of a job, and reports whether it had one. A delay that a worker has asked for stays, and so
// does the trial of a suspect.
func (s *Scheduler) RetryNow(seq uint64, now int64) bool {
	s.advance(now)
	e, ok := s.jobRow(seq)
	due := s.clock
	if e.losses >= trialLosses {
		due += s.roster.window
	}
	if !ok || !e.backoff || e.dead || e.parked || e.at <= due {
		return false
	}
	if s.dequeue(&e); due > s.clock {
		due = s.roster.offerTrial(seq, s.clock)
	}
	e.wait = s.waitUntil(due)
	s.resume(e, due)
	return true
}

// Cancel marks the lease of a job that a request has just removed from the stream, if it has one. See Orphaned.
func (s *Scheduler) Cancel(seq uint64) {
	if l := s.leases[seq]; l != nil && l.gone && !l.cancelled {
		l.cancelled = true
		s.putLease(l)
	}
}

// Orphaned reports whether a job has left the stream while its lease lasts, and whether Cancel was the cause.
func (s *Scheduler) Orphaned(seq uint64) (gone, cancelled bool) {
	l := s.leases[seq]
	return l != nil && l.gone, l != nil && l.cancelled
}

// SetWorker attaches the owner's description of a worker to the lease of a delivery. It is not stored.
func (s *Scheduler) SetWorker(seq, consumerSeq uint64, worker any) {
	if l := s.leases[seq]; l != nil && l.consumerSeq == consumerSeq {
		l.worker = worker
	}
}

// Worker returns what SetWorker attached to the lease of a job, or nil.
func (s *Scheduler) Worker(seq uint64) any {
	if l := s.leases[seq]; l != nil {
		return l.worker
	}
	return nil
}
