package jobs

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ParseDelay reads the delay of a snooze or a move. It returns false unless that is from 0s to 8784h.
func ParseDelay(arg string) (time.Duration, bool) {
	d, err := jsapi.ParseDuration(arg)
	return d, err == nil && d >= 0 && d <= jsapi.MaxJobDelay
}

// Move changes the time from which a waiting job may run. A blocked job stays blocked. It returns false if the job is
// running, dead or not indexed.
func (s *Scheduler) Move(job *Job, due, now int64) bool {
	s.index.advanceClock(now)
	if due == job.Due { // the time follows from its message again
		return s.index.moveJob(job, due, requestedWait{})
	}
	return s.index.moveJob(job, due, s.policy.waitUntil(due))
}

// moveJob gives a waiting job a new due time, wherever the index holds it. w records how that time was requested.
func (ix *jobIndex) moveJob(job *Job, due int64, w requestedWait) bool {
	e, where := ix.locate(job)
	keepsPlace := e.resumed && ix.policy.correctedDue(job, &e) <= ix.policy.clock
	e.wait = w
	due = max(due, ix.policy.clock)
	switch where {
	case inChain:
		e.at = due
		ix.rows.dirty = true
		ix.keys.updateChained(&e)
	case inParking:
		e.at, e.backoff = due, false
		ix.rows.dirty = true
		ix.rows.putJobRow(&e)
	case inLane:
		if keepsPlace && due == ix.policy.clock {
			break // it would only lose its place
		}
		ix.lanes.removeEntry(&e)
		e.backoff = false
		ix.resume(e, due)
	default:
		return false
	}
	return true
}

// RetryNow ends the backoff of a job, and reports whether it had one. It does not shorten a delay that a worker has asked
// for, and a suspect keeps its trial. An early retry repeats the job's last attempt, so that frequent calls do not kill the
// job. The first attempt is never repeated, because its handler may assume that the job has not run before.
func (s *Scheduler) RetryNow(job *Job, now int64) bool {
	s.index.advanceClock(now)
	seq := job.Seq
	e, ok := s.rows.jobRow(seq)
	due := s.policy.clock
	if e.losses >= trialLosses {
		due += s.roster.trialWindow
	}
	if !ok || !e.backoff || e.dead || e.parked || e.at <= due {
		return false
	}
	s.lanes.removeEntry(&e)
	if due > s.policy.clock {
		due = s.roster.offerTrial(seq, s.policy.clock)
	}
	if e.deliveries > 1 && s.policy.isEarlyRetry(&e, time.Duration(now-job.Time)) {
		s.index.refundAttempt(&e)
	}
	e.wait = s.policy.waitUntil(due)
	s.index.resume(e, due)
	return true
}

// isEarlyRetry reports whether a job has limited attempts, and is younger than the longest backoffs of those it has used.
func (p *policy) isEarlyRetry(e *entry, age time.Duration) bool {
	if p.maxAttempts(e.limits) <= 0 {
		return false
	}
	backoff, longest := p.retryRange(e.limits)
	for n := e.deliveries; n > 0 && age >= 0; n-- {
		backoff = min(backoff, longest)
		age -= backoff
		backoff *= 2
	}
	return age < 0
}

// Cancel marks the lease of a job as cancelled, if it has a lease. The owner calls it after a request has removed the job
// from the stream. Orphaned reports the mark.
func (s *Scheduler) Cancel(seq uint64) {
	if l := s.leases.bySeq[seq]; l != nil && l.gone && !l.cancelled {
		l.cancelled = true
		s.leases.putRow(l)
	}
}

// Orphaned reports whether a job has left the stream while its lease lasts, and whether Cancel was the cause.
func (s *Scheduler) Orphaned(seq uint64) (gone, cancelled bool) {
	l := s.leases.bySeq[seq]
	return l != nil && l.gone, l != nil && l.cancelled
}

// SetWorker attaches the owner's description of a worker to the lease of a delivery. It is not stored.
func (s *Scheduler) SetWorker(seq, consumerSeq uint64, worker any) {
	if l := s.leases.bySeq[seq]; l != nil && l.consumerSeq == consumerSeq {
		l.worker = worker
	}
}

// Worker returns the value that SetWorker attached to the lease of a job, or nil.
func (s *Scheduler) Worker(seq uint64) any {
	if l := s.leases.bySeq[seq]; l != nil {
		return l.worker
	}
	return nil
}
