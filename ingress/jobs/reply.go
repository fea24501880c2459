package jobs

import (
	"bytes"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Outcome is the effect of a worker's reply.
type Outcome uint8

// The outcomes.
const (
	// Unknown is the outcome of an ack for a job that is not stored, or that this consumer never delivered. The owner
	// replies only in the first case.
	Unknown Outcome = iota
	// LeaseLost means that the delivery does not hold the lease. Nothing changed.
	LeaseLost
	// Finished means that the owner must remove the job from the stream, in the same envelope.
	Finished
	// Gone means that the job had already left the stream, or that TakeReplaced will yield it. If the delivery held the
	// lease, the lease has ended.
	Gone
	// Retrying means that the job will be delivered again.
	Retrying
	// Died means that the job is dead.
	Died
)

// Result describes the effect of a worker's reply.
type Result struct {
	Outcome Outcome
	// Deliveries is how often the job was delivered.
	Deliveries uint64
	// Elapsed is the age of the lease that ended, if one did.
	Elapsed time.Duration
	// Late is set if an ack has finished a job after the lease of its delivery had ended.
	Late bool
}

func (lt *leaseTable) resultOf(l *lease, outcome Outcome) Result {
	return Result{Outcome: outcome, Deliveries: l.deliveries, Elapsed: time.Duration(lt.policy.clock - l.start)}
}

// Ack finishes a job. An ack for any delivery of the job finishes it, but only an ack for the current delivery ends the
// lease, because the current worker is still running.
func (s *Scheduler) Ack(seq, consumerSeq uint64, now int64) Result {
	if l := s.leaseOf(seq, consumerSeq, now); l != nil {
		return s.finishLease(l)
	}
	r := Result{Outcome: Finished, Late: true}
	if l := s.leases.bySeq[seq]; l != nil {
		if l.gone {
			return Result{Outcome: Gone, Deliveries: l.deliveries}
		}
		r.Deliveries = l.deliveries
		s.index.orphanLease(l)
	} else {
		e, ok := s.rows.jobRow(seq)
		neverDelivered := e.deliveries == 0 && !e.snoozed
		if !ok || neverDelivered {
			return Result{Outcome: Unknown}
		}
		r.Deliveries = e.deliveries
		s.index.discardEntry(&e)
	}
	s.leases.lastFinishedSeq = seq
	s.leases.ackTime = s.policy.clock
	return r
}

func (s *Scheduler) finishLease(l *lease) Result {
	outcome := Gone
	if !l.gone {
		outcome = Finished
		l.gone = true
		s.leases.lastFinishedSeq = l.seq
		s.index.uncountRedelivered(&l.entry)
	}
	s.leases.ackTime = s.policy.clock
	l.holder.noteContact(s.policy.clock)
	s.endLease(l)
	return s.leases.resultOf(l, outcome)
}

// Backoff is the delay of a plain nak. The job then waits for a random time that grows with its deliveries.
const Backoff time.Duration = -1

// Nak ends a lease in failure. The job is retried after the delay, or dies if it has reached max_deliver.
func (s *Scheduler) Nak(seq, consumerSeq uint64, delay time.Duration, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return Result{Outcome: LeaseLost}
	}
	if l.timeoutAt() <= s.policy.clock {
		return s.failAttempt(l, ReasonTimeout, "", delay)
	}
	return s.failAttempt(l, ReasonNak, "", delay)
}

// failAttempt ends a lease, and either schedules the job's retry or, after its last attempt, makes it dead.
func (s *Scheduler) failAttempt(l *lease, reason Reason, detail string, delay time.Duration) Result {
	if !s.endAttempt(l) {
		return s.leases.resultOf(l, Gone)
	}
	l.suspicion = suspicion{} // the job has not killed this worker
	l.backoff = delay == Backoff
	if limit := s.policy.maxAttempts(l.limits); limit > 0 && l.deliveries >= uint64(limit) {
		s.index.killJob(l.entry, reason, detail)
		return s.leases.resultOf(l, Died)
	}
	if l.backoff {
		delay = s.policy.randomBackoff(&l.entry)
	}
	s.index.resumeAfter(l.entry, int64(max(delay, 0)))
	s.index.offerKey(l.key)
	return s.leases.resultOf(l, Retrying)
}

// Snooze ends a lease without using an attempt. The job runs again after the delay, and keeps its key.
func (s *Scheduler) Snooze(seq, consumerSeq uint64, delay time.Duration, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return Result{Outcome: LeaseLost}
	}
	if !s.endAttempt(l) {
		return s.leases.resultOf(l, Gone)
	}
	e := l.entry
	s.index.refundAttempt(&e)
	e.suspicion, e.backoff = suspicion{}, false
	if delay > 0 { // otherwise the worker may only be shutting down
		e.held = heldRuns{}
	}
	s.index.resumeAfter(e, int64(delay))
	s.index.offerKey(e.key)
	return s.leases.resultOf(l, Retrying)
}

// Term ends a lease and gives up on its job, which dies if Config.DeadLetter is set and is finished otherwise.
func (s *Scheduler) Term(seq, consumerSeq uint64, detail string, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return Result{Outcome: LeaseLost}
	}
	isDiscarded := !s.policy.cfg.DeadLetter && !l.replaced
	if l.gone || isDiscarded {
		return s.finishLease(l)
	}
	if !s.endAttempt(l) {
		return s.leases.resultOf(l, Gone)
	}
	s.index.killJob(l.entry, ReasonTerm, detail)
	return s.leases.resultOf(l, Died)
}

// Extend makes a lease end after d. If d is 0 it restarts ack_wait, unless that would shorten the lease. A job with a
// timeout cannot be extended past policy.latestEnd. Extend returns false if the delivery does not hold the lease.
func (s *Scheduler) Extend(seq, consumerSeq uint64, d time.Duration, now int64) bool {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return false
	}
	if l.timeoutAt() <= s.policy.clock && s.retryIfNeverRenewed(l) { // it is too late to start
		return false
	}
	end := jsapi.After(s.policy.clock, int64(d))
	if d == 0 {
		end = max(l.end, jsapi.After(s.policy.clock, int64(s.policy.cfg.AckWait)))
	}
	end = min(end, s.policy.latestEnd(l))
	l.holder.noteContact(s.policy.clock)
	if s.policy.clock-l.start > s.roster.trialWindow {
		l.holder.process.longJobAt = s.policy.clock
	}
	l.heardAt = s.policy.clock
	if end != l.end || l.graces > 0 || !l.renewed {
		l.end = end
		l.graces = 0
		l.renewed = true
		l.otherLeases = l.currentOthers()
		s.leases.expiries.fix(l.heapIndex)
		s.leases.putRow(l)
	}
	return true
}

// ParseExtension returns the argument of Extend for the text that follows "+WPI". It returns false unless that is
// empty or a duration from 1s to 24h.
func ParseExtension(arg []byte) (time.Duration, bool) {
	arg = bytes.TrimSpace(arg)
	if len(arg) == 0 {
		return 0, true
	}
	d, err := jsapi.ParseDuration(string(arg))
	return d, err == nil && d >= time.Second && d <= 24*time.Hour
}
