package jobs

import "time"

// mayWait reports whether a job may be leased ahead to a worker, given the number of ready jobs.
func (m *model) mayWait(j *modelJob, worker, ready uint64) bool {
	own := m.limits[j.Tenant]
	maxRunning := m.cfg.TenantMaxRunning
	if own.MaxRunning != 0 {
		maxRunning = own.MaxRunning
	}
	isLimited := m.cfg.MaxAckPending > 0 || m.interval() > 0 || m.tenantRate(j.Tenant).count > 0 || maxRunning > 0
	hasSpareAttempt := m.maxAttempts(j) == 0 || m.maxAttempts(j)-int(j.deliveries) >= 2
	hasTime := j.Limits.Timeout == 0 || j.Limits.Timeout >= 10*time.Second
	return worker != 0 && ready >= 16 && !isLimited && own.Weight <= 1 && hasSpareAttempt && hasTime && j.losses == 0
}

// asksAhead checks the Scheduler's verdict on leasing the peeked job ahead, and decides whether the pull does so.
func (r *trial) asksAhead(j *modelJob) bool {
	if r.workers == nil {
		return false
	}
	got := r.MayLeaseAhead(&j.Job)
	if want := r.m.mayWait(j, r.workers.waiting[0], r.Info().Ready); got != want {
		r.t.Fatalf("MayLeaseAhead of job %d = %t", j.Seq, got)
	}
	return got && r.rng.IntN(4) > 0
}

// liftLimits removes the limits of the consumer in a third of the cases. Jobs are rarely leased ahead otherwise.
func (r *trial) liftLimits() {
	if r.workers != nil && r.rng.IntN(3) == 0 {
		r.settings.MaxAckPending, r.settings.TenantMaxRunning = 0, 0
		r.settings.RateCount, r.settings.TenantRateCount = 0, 0
	}
}
