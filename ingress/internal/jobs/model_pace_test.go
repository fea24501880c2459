package jobs

import (
	"maps"
	"slices"
	"time"
)

// modelPace is when a tenant may have its next delivery. A lane that the rate held back waits from no later than latest.
type modelPace struct{ next, latest int64 }

func tenantStep(cfg Config) int64 {
	if cfg.TenantRateCount == 0 {
		return 0
	}
	return int64(cfg.TenantRatePeriod) / int64(cfg.TenantRateCount)
}

// unusedSince returns the start of the allowance that a tenant can save.
func unusedSince(step, now int64) int64 { return now + step - max(step, int64(100*time.Millisecond)) }

func (m *model) setPace(tenant Name, next int64) {
	if m.paces == nil {
		m.paces = map[Name]modelPace{}
	}
	m.paces[tenant] = modelPace{next, max(next, m.paces[tenant].latest)}
}

func (m *model) chargeTenant(tenant Name, now int64) {
	if step := tenantStep(m.cfg); step > 0 {
		m.setPace(tenant, max(m.paces[tenant].next, unusedSince(step, now))+step)
	}
}

func (m *model) refundTenant(tenant Name) {
	m.setPace(tenant, max(m.paces[tenant].next-tenantStep(m.cfg), 0))
}

// convertPaces measures the new interval from the last delivery of each tenant that lacks some of its allowance.
func (m *model) convertPaces(cfg Config, now int64) {
	old, step := tenantStep(m.cfg), tenantStep(cfg)
	for tenant, p := range m.paces {
		if step == 0 || p.next <= unusedSince(old, now) {
			m.setPace(tenant, 0)
		} else {
			m.setPace(tenant, p.next-old+step)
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
	got := slices.Sorted(maps.Keys(maps.Collect(r.Replaced())))
	if slices.Sort(r.m.replaced); !slices.Equal(got, r.m.replaced) {
		r.t.Fatalf("Replaced = %v, want %v", got, r.m.replaced)
	}
	for _, seq := range got {
		r.cancel(seq)
		r.m.remove(seq, r.now)
	}
	r.m.replaced = nil
}
