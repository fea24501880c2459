package jobs

import "time"

// Leases yields the sequence and the attempt of each lease, oldest first. The attempts have no Limit.
func (s *Scheduler) Leases(yield func(uint64, Attempt) bool) {
	for l := s.leases.oldest; l != nil; l = l.newer {
		attempt := Attempt{Number: l.deliveries, ConsumerSeq: l.consumerSeq, Start: l.start, Gone: l.gone, Worker: l.worker}
		attempt.Tenant = l.lane.tenant
		if !yield(l.seq, attempt) {
			return
		}
	}
}

// WaitOfLastTake returns how long the job that Take has just leased had been due.
func (s *Scheduler) WaitOfLastTake() time.Duration {
	if s.leases.newest == nil { // the index is corrupt
		return 0
	}
	return time.Duration(s.leases.newest.start - s.leases.newest.at)
}
