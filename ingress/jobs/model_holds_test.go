package jobs

import (
	"fmt"
	"time"
)

// changeHolds makes or lifts a hold.
func (r *trial) changeHolds() {
	tenant, length := name(r.rng.IntN(r.tenants)), pick(r.rng, 0, 40*time.Millisecond, time.Second, 5*time.Second)
	until := r.now + int64(length)
	switch r.rng.IntN(8) {
	case 0:
		r.HoldConsumer(length, r.now)
		r.m.heldUntil = max(r.m.heldUntil, until)
	case 1:
		if got := r.LiftHold(tenant, r.now); got != (r.m.paces[tenant].heldUntil > r.now) {
			r.t.Fatalf("LiftHold = %t", got)
		}
		r.m.setHold(tenant, 0)
	case 2:
		r.LiftHolds()
		r.expire(0)
		r.m.heldUntil = 0
		for tenant := range r.m.paces {
			r.m.setHold(tenant, 0)
		}
	default:
		r.HoldTenant(tenant, fmt.Sprint(tenant[0]), length, r.now)
		r.m.setHold(tenant, max(r.m.paces[tenant].heldUntil, until))
	}
}

func (m *model) setHold(tenant Name, until int64) {
	m.setPace(tenant, m.paces[tenant].next)
	p := m.paces[tenant]
	p.heldUntil, p.latest = until, max(p.latest, until)
	m.paces[tenant] = p
}

// inspectHolds compares the ends of the holds with the model, and checks that only jobs without a hold are startable.
func (r *trial) inspectHolds() {
	var free uint64
	for _, j := range r.m.jobs {
		want := max(r.m.heldUntil, r.m.paces[j.Tenant].heldUntil, r.now)
		if r.m.limits[j.Tenant].Paused {
			want = Forever
		}
		if got := max(r.HeldUntil(j.Tenant), r.now); got != want {
			r.t.Fatalf("job %d is held until %d, want %d", j.Seq, got, want)
		}
		free += valueIf(j.state == queued && want == r.now, 1)
	}
	if got := r.Census().Startable(r.now); got > free {
		r.t.Fatalf("%d jobs are startable, but only %d are not held", got, free)
	}
}
