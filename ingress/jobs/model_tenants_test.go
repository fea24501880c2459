package jobs

import (
	"maps"
	"time"
)

func (o *surroundings) Any() bool                       { return len(o.limits) > 0 }
func (o *surroundings) Limits(tenant Name) TenantLimits { return o.limits[tenant] }

// setLimits changes a copy of the map, which the checkpoints of a trial share.
func (q *queue) setLimits(tenant Name, limits TenantLimits) {
	q.limits = maps.Collect(maps.All(q.limits))
	q.limits[tenant] = limits
	maps.DeleteFunc(q.limits, func(_ Name, l TenantLimits) bool { return l == TenantLimits{} })
	q.TenantChanged(tenant, q.now)
}

func modelRate(cfg Config, own TenantLimits) rate {
	count, period, burst := cfg.TenantRateCount, cfg.TenantRatePeriod, cfg.TenantBurst
	if own.RateCount != 0 {
		count, period = own.RateCount, own.RatePeriod
	}
	if own.Burst != 0 {
		burst = own.Burst
	}
	return rateOf(count, period, burst)
}

func (m *model) tenantRate(tenant Name) rate { return modelRate(m.cfg, m.limits[tenant]) }

func (m *model) atCap(tenant Name) bool {
	limit := m.limits[tenant].MaxRunning
	if limit == 0 {
		limit = m.cfg.TenantMaxRunning
	}
	_, running := m.running(laneID{tenant: tenant})
	return limit > 0 && running >= limit
}

func (m *model) load(id laneID) int {
	running, _ := m.running(id)
	return running / max(m.limits[id.tenant].Weight, 1)
}

// endTurn lets a lane with a weight keep its place in line or lose it. TestWeightMultipliesTheShare checks how often.
func (m *model) endTurn(j *modelJob, now int64) {
	lane := modelLane{resumedNext: !j.resumed}
	if m.limits[j.Tenant].Weight > 1 {
		lane.since, lane.requeued = m.lanes[j.lane()].since, now
	}
	m.lanes[j.lane()] = lane
}

func (r *trial) changeTenant() {
	if !r.ownLimits {
		return
	}
	limits := TenantLimits{
		MaxRunning: pick(r.rng, 0, 0, -1, 1, 3), RateCount: pick(r.rng, 0, 0, 0, -1, 1, 50), Burst: pick(r.rng, 0, 0, 1, 5),
		Weight: pick(r.rng, 0, 0, 2, 5), Paused: r.rng.IntN(5) == 0,
	}
	if limits.RateCount > 0 {
		limits.RatePeriod = pick(r.rng, time.Second, 10*time.Second)
	}
	r.applyLimits(name(r.rng.IntN(r.tenants)), pick(r.rng, limits, limits, TenantLimits{}))
}

func (r *trial) applyLimits(tenant Name, limits TenantLimits) {
	r.forgetSweptPaces()
	r.m.convertPace(tenant, modelRate(r.m.cfg, limits), r.now)
	pace := r.m.paces[tenant]
	pace.latest = max(pace.latest, r.now) // a pause or a rate may have cost its lanes their place
	r.m.paces[tenant] = pace
	r.setLimits(tenant, limits)
	r.m.limits = r.limits
}

func (r *trial) resumeTenants() {
	for i := range r.tenants {
		if limits := r.limits[name(i)]; limits.Paused {
			limits.Paused = false
			r.applyLimits(name(i), limits)
		}
	}
}

// inspectTenants compares the load of each tenant with the model.
func (r *trial) inspectTenants() {
	complete := r.CountBlocked()
	for i := range r.tenants {
		got := r.TenantLoad(name(i))
		_, running := r.m.running(laneID{tenant: name(i)})
		want := TenantLoad{Running: uint64(running)}
		for _, j := range r.m.jobs {
			if j.Tenant == name(i) && j.state == queued {
				want.Queued++
				want.Sample = max(want.Sample, valueIf(j.Seq == got.Sample, j.Seq))
			}
			if j.Tenant == name(i) && j.state == blocked {
				want.Blocked++
			}
		}
		if !complete {
			want.Blocked = got.Blocked
		}
		if got != want || (got.Sample == 0) != (got.Queued == 0) {
			r.t.Fatalf("TenantLoad of tenant %d = %+v, want %+v", i, got, want)
		}
	}
}
