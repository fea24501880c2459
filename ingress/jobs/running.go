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

// LeaseEnd returns when the lease of a job expires, or 0 if it has none.
func (s *Scheduler) LeaseEnd(seq uint64) int64 {
	if l := s.leases.bySeq[seq]; l != nil {
		return l.end
	}
	return 0
}

// NoteNotified notes that an answer reports the removal of a job to its worker. That is not stored.
func (s *Scheduler) NoteNotified(seq uint64) {
	if l := s.leases.bySeq[seq]; l != nil {
		l.notified = true
	}
}

// MayKnowOfCancel reports whether this or an earlier leader may have reported the removal of a job to its worker.
func (s *Scheduler) MayKnowOfCancel(seq uint64) bool {
	l := s.leases.bySeq[seq]
	return l == nil || l.notified || l.loaded
}
