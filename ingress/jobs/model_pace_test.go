package jobs

import (
	"maps"
	"slices"
)

// modelPace is when a tenant may have its next delivery. A lane that the rate held back waits from no later than latest.
type modelPace struct{ next, latest, heldUntil int64 }

func (m *model) setPace(tenant Name, next int64) {
	if m.paces == nil {
		m.paces = map[Name]modelPace{}
	}
	m.paces[tenant] = modelPace{next, max(next, m.paces[tenant].latest), m.paces[tenant].heldUntil}
}

func (m *model) chargeTenant(tenant Name, now int64) {
	if r := m.tenantRate(tenant); r.count > 0 {
		m.setPace(tenant, r.slotFor(m.paces[tenant].next, m.resumeAt, now)+r.interval)
	}
}

func (m *model) refund(l *modelLease) {
	refilled := m.lastDelivery - l.start
	if m.cfg.consumerRate().isBucket() {
		m.paced -= max(m.interval()-refilled, 0)
	} else if m.paced == l.start {
		m.paced -= m.interval()
	}
	if r := m.tenantRate(l.Tenant); r.isBucket() {
		m.setPace(l.Tenant, m.paces[l.Tenant].next-max(r.interval-refilled, 0))
	} else if m.paces[l.Tenant].next == l.start+r.interval {
		m.setPace(l.Tenant, l.start)
	}
}

// convertPaces measures the new interval from the last delivery of each tenant that is not idle.
func (m *model) convertPaces(cfg Config, now int64) {
	if cfg.tenantRate().interval == m.cfg.tenantRate().interval && cfg.TenantBurst == m.cfg.TenantBurst {
		return
	}
	for tenant := range m.paces {
		m.convertPace(tenant, modelRate(cfg, m.limits[tenant]), now)
	}
}

func (m *model) convertPace(tenant Name, to rate, now int64) {
	next := m.paces[tenant].next
	_, leases := m.running(laneID{tenant: tenant})
	idle := next+to.credit+rateBurst <= now && leases == 0
	if to.count == 0 || idle || next == 0 {
		m.setPace(tenant, 0)
	} else {
		m.setPace(tenant, next-m.tenantRate(tenant).interval+to.interval)
	}
}

// forgetSweptPaces lets the model forget the tenants that a sweep has found idle, which matters under a larger burst.
func (r *trial) forgetSweptPaces() {
	for tenant, p := range r.m.paces {
		if p.next+r.m.tenantRate(tenant).credit <= r.now && r.rates.tenants.paceOf(tenant) == (pace{}) {
			r.m.setPace(tenant, 0)
		}
	}
}

// replace ends the holder of a unique name unless it is running, as a publish with Holdfast-Replace does.
func (r *trial) replace(holder uint64) {
	runs := r.m.job(holder).state == running
	if r.Running(holder) != runs {
		r.t.Fatalf("Running(%d) = %t", holder, !runs)
	}
	if !runs {
		r.cancel(holder)
		r.m.remove(holder, r.now)
		r.m.update(r.now)
		return
	}
	r.Replace(holder)
	r.m.leases[slices.IndexFunc(r.m.leases, func(l modelLease) bool { return l.Seq == holder })].replaced = true
}

// removeReplaced follows a call that may have ended leases.
func (r *trial) removeReplaced() {
	got := slices.Sorted(maps.Keys(maps.Collect(r.TakeReplaced())))
	slices.Sort(r.m.replaced)
	if !slices.Equal(got, r.m.replaced) {
		r.t.Fatalf("Replaced = %v, want %v", got, r.m.replaced)
	}
	for _, seq := range got {
		r.cancel(seq)
		r.m.remove(seq, r.now)
	}
	r.m.replaced = nil
}
