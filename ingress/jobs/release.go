package jobs

// KeyName returns the Job.Key for a key. tenant is empty for a job without a tenant.
func KeyName(tenant, key string) Name {
	return hashName(TenantName(tenant), "", []byte(key))
}

// Release ends the lease that holds a key if its job has left the stream, and reports whether there was one.
func (s *Scheduler) Release(key Name, now int64) bool {
	l := s.leases.byKey[key]
	if l == nil || !l.gone {
		return false
	}
	s.index.advanceClock(now)
	s.endLease(l)
	return true
}

// ReleaseAll ends up to limit leases whose jobs have left the stream, and returns their number.
func (s *Scheduler) ReleaseAll(limit int, now int64) (released int) {
	s.index.advanceClock(now)
	for l := s.leases.oldest; l != nil && released < limit; l = l.newer {
		if l.gone {
			s.endLease(l)
			released++
		}
	}
	return released
}

// KeyOwner returns the first job of a key in this consumer, or false if it has none.
func (s *Scheduler) KeyOwner(key Name) (seq uint64, ok bool) {
	row, ok := s.keys.keyRow(key)
	return row.ownerSeq, ok
}
