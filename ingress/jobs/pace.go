package jobs

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// minSweepPause is the shortest time between two sweeps of the pace rows.
const minSweepPause = int64(10 * time.Second)

// pace is the value of a pace row, which holds a tenant's position under the tenant rate. The tenant's first delivery
// creates the row, and a sweep deletes it once the tenant is idle.
type pace struct {
	next     int64 // the earliest slot of the tenant's next delivery
	interval int64 // the rate's interval when next was computed
}

// sweep is the progress of a pass over the pace rows. It is not stored: Load starts a new pass.
type sweep struct {
	at   int64  // when it continues, or Never if there are no pace rows
	from []byte // the next key, or nil between two passes
}

// paceOf returns the zero pace if the tenant has none.
func (rl *rateLimiter) paceOf(tenant Name) pace {
	value, ok := rl.rows.get(rl.rows.nameKey(rowkind.Pace, tenant))
	if !ok {
		return pace{}
	}
	return rl.decodePace(value)
}

func (rl *rateLimiter) decodePace(value []byte) pace {
	d := decoder{Rest: value}
	p := pace{d.time(), d.time()}
	rl.rows.checkDecoded(&d, "pace")
	return p
}

func (rl *rateLimiter) putPace(tenant Name, p pace) {
	value := codec.AppendUvarints(rl.rows.valueBuf[:0], uint64(p.next), uint64(p.interval))
	rl.rows.put(rl.rows.nameKey(rowkind.Pace, tenant), value)
	rl.rows.dirty = true
	rl.sweep.at = min(rl.sweep.at, rl.nextSweep())
}

// tenantAllowedAt returns the earliest time of a tenant's next delivery.
func (rl *rateLimiter) tenantAllowedAt(tenant Name) int64 {
	r := rl.policy.tenantRate(tenant)
	if r.count == 0 {
		return 0
	}
	return max(rl.paceOf(tenant).next, rl.tenantCounters[tenant].allowedAt(r, rl.policy.clock))
}

// chargeTenant counts a delivery against the rate of its tenant. Take updates only the turn of the lane that delivered. The
// turns of the tenant's other lanes move when they come.
func (rl *rateLimiter) chargeTenant(tenant Name, consumerSeq uint64) {
	r := rl.policy.tenantRate(tenant)
	if r.count == 0 {
		return
	}
	slot := r.slotFor(rl.paceOf(tenant).next, rl.resumeAt, rl.policy.clock)
	rl.putPace(tenant, pace{slot + r.interval, r.interval})
	if rl.tenantCounters[tenant] == nil {
		rl.tenantCounters[tenant] = new(rateCounter)
	}
	rl.addToCounter(rl.tenantCounters[tenant], r, slot, tenant, consumerSeq)
}

// refundTenant is refundConsumer for the rate of the job's tenant. It reports whether the pace has changed.
func (rl *rateLimiter) refundTenant(l *lease, lastDelivery int64) bool {
	r := rl.policy.tenantRate(l.lane.tenant)
	if r.count == 0 {
		return false
	}
	p := rl.paceOf(l.lane.tenant)
	if r.isBucket() && p.next != 0 {
		refund := r.refundInBucket(rl.tenantCounters[l.lane.tenant], l, lastDelivery)
		rl.putPace(l.lane.tenant, pace{max(p.next-refund, 0), p.interval})
		return refund > 0
	}
	if p.next != l.start+p.interval {
		return false
	}
	rl.putPace(l.lane.tenant, pace{l.start, p.interval})
	rl.tenantCounters[l.lane.tenant].uncountLast()
	return true
}

// nextSweep returns the time of the next pass. It is late enough that passes visit a row only about twice per write.
func (rl *rateLimiter) nextSweep() int64 {
	r := rl.policy.cfg.tenantRate()
	return jsapi.After(rl.policy.clock, max(r.interval+r.credit, minSweepPause))
}

// restartSweep makes a pass due at once, if there are pace rows.
func (rl *rateLimiter) restartSweep() {
	if rl.sweep.at != Never {
		rl.sweep = sweep{at: longAgo}
	}
}

// loadSweep makes a pass due at once if any pace row is stored.
func (rl *rateLimiter) loadSweep() {
	if _, _, ok := rl.rows.seek([]byte{rowkind.Pace}, []byte{rowkind.Pace + 1}); ok {
		rl.sweep.at = longAgo
	}
}

// sweepPaces visits the next MaxStep pace rows, if a pass is due.
func (ls *laneSet) sweepPaces() {
	if ls.rates.sweep.at > ls.policy.clock {
		return
	}
	for range MaxStep {
		name, p, ok := ls.rates.nextInSweep()
		if !ok {
			return
		}
		if ls.rates.revisePace(name, p, ls.tenants[name]) {
			ls.wakeTenant(name)
		}
	}
}

// nextInSweep returns the next pace row of the pass. After the last row, it schedules the next pass and returns false.
func (rl *rateLimiter) nextInSweep() (tenant Name, p pace, ok bool) {
	if rl.sweep.from == nil {
		rl.sweep.from = []byte{rowkind.Pace}
	}
	key, value, ok := rl.rows.seek(rl.sweep.from, []byte{rowkind.Pace + 1})
	if !ok || len(key) != 1+len(Name{}) {
		rl.sweep = sweep{at: Never}
		rl.loadSweep()
		if rl.sweep.at != Never {
			rl.sweep.at = rl.nextSweep()
		}
		return Name{}, pace{}, false
	}
	rl.sweep.from = keyAfter(rl.sweep.from, key)
	return Name(key[1:]), rl.decodePace(value), true
}

// revisePace deletes the row of an idle tenant, or converts a row that was written under another tenant rate. busy is nil
// if the tenant holds no lease. It reports whether the tenant's lanes may now deliver at another time.
func (rl *rateLimiter) revisePace(name Name, p pace, busy *busyTenant) (changed bool) {
	held := p.next > rl.policy.clock || !rl.tenantCounters[name].expireLate(rl.policy.clock)
	r := rl.policy.tenantRate(name)
	refilled := p.next+r.credit+rateBurst <= rl.policy.clock
	idle := !held && refilled && busy == nil
	switch interval := r.interval; {
	case interval == 0 || idle:
		delete(rl.tenantCounters, name)
		rl.rows.delete(rl.rows.nameKey(rowkind.Pace, name))
		rl.rows.dirty = true
	case interval != p.interval:
		rl.putPace(name, pace{max(p.next-p.interval, 0) + interval, interval})
	default:
		return false
	}
	return held
}

// convertPace is revisePace for a tenant whose own limits have changed.
func (rl *rateLimiter) convertPace(name Name, busy *busyTenant) {
	p := rl.paceOf(name)
	if p == (pace{}) {
		return
	}
	if c := rl.tenantCounters[name]; c != nil && p.interval != rl.policy.tenantRate(name).interval {
		c.late = nil // these would hold the tenant back for a period of its old rate
	}
	rl.revisePace(name, p, busy)
}
