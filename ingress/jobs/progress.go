package jobs

import "time"

// RestartAttempts makes the current attempt of a running job its first, which also restarts its backoff, and clears its
// suspicion and its held runs. The owner calls it when a workflow has made progress, so that failures which are far apart
// do not add up.
func (s *Scheduler) RestartAttempts(seq uint64) {
	l := s.leases.bySeq[seq]
	if l == nil || l.gone {
		return
	}
	if l.deliveries == 1 && l.suspicion == (suspicion{}) && l.held.count == 0 {
		return
	}
	s.index.uncountRedelivered(&l.entry)
	s.roster.processes.removeSuspect(l.holder.process, l)
	l.deliveries = 1
	l.held = heldRuns{}
	l.suspicion, l.onTrial = suspicion{}, false
	s.leases.putRow(l)
}

// RetryPolicy returns the attempts that a job is allowed, or 0 for no limit, its longest backoff after the first failure,
// and the cap for later failures.
func (s *Scheduler) RetryPolicy(l Limits) (attempts int, base, longest time.Duration) {
	base, longest = s.policy.retryRange(l)
	return s.policy.maxAttempts(l), base, longest
}
