package jobs

import "time"

// A run that an upstream has turned away, as with a 429, is held: it ends with an error, but uses no attempt. So that an
// upstream which never recovers cannot keep a job for ever, its holds have a bound of their own.

// MaxHeldTime is how long a job may be held. That is about as long as the retries of a declared queue last.
const MaxHeldTime = 72 * time.Hour

// maxHeldWait bounds how far the delay of a held run doubles.
const maxHeldWait = 5 * time.Minute

// heldRuns is the part of an entry that records its held runs. Progress and a snooze with a delay clear it.
type heldRuns struct {
	count uint64
	since int64 // when the first one ended
}

// IsLastHold reports whether Hold would kill a running job now. That is so if the job has been held for MaxHeldTime, and
// at least as often as it has attempts.
func (s *Scheduler) IsLastHold(seq, consumerSeq uint64, now int64) bool {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil || l.held.count == 0 {
		return false
	}
	limit := s.policy.maxAttempts(l.limits)
	span := s.policy.clock - l.held.since - s.policy.timeline.Skipped(l.held.since)
	return limit > 0 && l.held.count+1 >= uint64(limit) && span >= int64(MaxHeldTime)
}

// heldWait returns the wait of a job whose nth held run has asked for a delay. It doubles with each held run, so that a job
// which is always turned away does not keep holding the others. It is random, so that jobs which were turned away together
// do not return together.
func (p *policy) heldWait(delay time.Duration, holds uint64) time.Duration {
	shortest, longest := longestHeldWait(delay, max(holds-1, 1)), longestHeldWait(delay, holds)
	return longest - time.Duration(p.random(int64(longest-shortest)+1))
}

func longestHeldWait(delay time.Duration, holds uint64) time.Duration {
	if doublings := holds - 1; delay <= maxHeldWait>>doublings {
		return delay << doublings
	}
	return max(delay, maxHeldWait)
}

// Hold is like Nak, but uses no attempt. Its delay or its backoff grows with the held runs.
func (s *Scheduler) Hold(seq, consumerSeq uint64, delay time.Duration, now int64) Result {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil || l.timeoutAt() <= s.policy.clock {
		return s.Nak(seq, consumerSeq, delay, now)
	}
	isLast := s.IsLastHold(seq, consumerSeq, now)
	if !s.endAttempt(l) {
		return s.leases.resultOf(l, Gone)
	}
	e := l.entry
	e.suspicion = suspicion{}
	if e.held.count == 0 {
		e.held.since = s.policy.clock
	}
	e.held.count++
	if isLast {
		s.index.killJob(e, ReasonNak, "")
		return s.leases.resultOf(l, Died)
	}
	s.index.refundAttempt(&e)
	e.backoff = delay == Backoff
	if e.backoff {
		delay = s.policy.backoffAfter(e.deliveries+e.held.count, e.limits)
	} else {
		delay = s.policy.heldWait(delay, e.held.count)
	}
	s.index.resumeAfter(e, int64(delay))
	s.index.offerKey(e.key)
	return s.leases.resultOf(l, Retrying)
}
