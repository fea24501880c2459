package jobs

import "time"

// RestartAttempts makes the lease of a stored job its first attempt, which also restarts its backoff, and clears its
// suspicion. It follows a run's progress, so that failures which are far apart do not add up.
func (s *Scheduler) RestartAttempts(seq uint64) {
	l := s.leases.bySeq[seq]
	if l == nil || l.gone || l.deliveries == 1 && !l.suspect() {
		return
	}
	s.index.uncountRedelivered(&l.entry)
	s.roster.processes.removeSuspect(l.holder.process, l)
	l.deliveries, l.suspicion, l.onTrial = 1, suspicion{}, false
	s.leases.putRow(l)
}

// RetryPolicy returns the attempts of a job, or 0 for no limit, and its longest wait after the first failure and after any.
func (s *Scheduler) RetryPolicy(l Limits) (attempts int, base, longest time.Duration) {
	base, longest = s.policy.retryRange(l)
	return s.policy.maxAttempts(l), base, longest
}
