package jobs

// A worker that has frozen or vanished still gets jobs for its open pulls. Those that are on their last attempt would die
// without having started. A worker may therefore promise in its pull to renew such a lease before it starts the job. If
// the lease expires without a renewal, the job has not started, and is ready again with its attempt.
//
// The lease is marked as ahead, which otherwise a last attempt never is. It shares maxUndelivered with the other lost
// deliveries, and then counts like any other.

// HdrRenewFirst marks a delivery whose worker must renew the lease, and await the answer, before it starts the job.
const HdrRenewFirst = "X-Holdfast-Renew-First"

// TakeRenewingFirst is Take for a worker that follows HdrRenewFirst. It reports whether the delivery needs that header.
func (s *Scheduler) TakeRenewingFirst(job *Job, now int64) (_ Delivery, renewFirst bool) {
	d := s.Take(job, now)
	l := s.leases.bySeq[job.Seq]
	if l == nil || !l.holder.named() || !s.policy.mayRenewFirst(l) {
		return d, false
	}
	l.ahead = true
	s.leases.putRow(l)
	return d, true
}

func (p *policy) mayRenewFirst(l *lease) bool {
	limit := uint64(p.maxAttempts(l.limits))
	return limit > 0 && l.deliveries >= limit && l.undelivered < maxUndelivered
}

// retryIfNeverRenewed ends a last attempt whose job cannot have started, and reports whether the lease was one.
func (s *Scheduler) retryIfNeverRenewed(l *lease) bool {
	if !l.mayBeUnstarted() || !s.policy.mayRenewFirst(l) {
		return false
	}
	s.roster.pulls.Expire(l.holder.id, s.policy.clock) // a frozen worker would get the job again
	l.undelivered++
	s.retryUndelivered(l)
	return true
}
