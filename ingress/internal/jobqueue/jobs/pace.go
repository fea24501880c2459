package jobs

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// kindPace is the first byte of the key of a pace row. A purge leaves these rows, as it leaves the consumer's rate.
const kindPace = 24

// minSweepPause is the shortest time between two sweeps of the pace rows.
const minSweepPause = int64(10 * time.Second)

// pace is the value of a pace row. A tenant has one from a delivery under the tenant rate until a sweep finds it idle.
type pace struct {
	next     int64 // the earliest slot of the tenant's next delivery
	interval int64 // the one that next was computed with
}

// sweep is the progress of a pass over the pace rows. It is not stored: Load starts a new pass.
type sweep struct {
	at   int64  // when it continues, or Never if there are no pace rows
	from []byte // the next key, or nil between two passes
}

func (s *Scheduler) tenantInterval() int64 { return s.cfg.tenantRate().interval }

// paceOf returns the zero pace if the tenant has none. Without a tenant rate it reads no row.
func (s *Scheduler) paceOf(tenant Name) pace {
	if s.cfg.TenantRateCount <= 0 {
		return pace{}
	}
	value, ok := s.rows.Get(s.nameKey(kindPace, tenant))
	if !ok {
		return pace{}
	}
	return s.decodePace(value)
}

func (s *Scheduler) decodePace(value []byte) pace {
	d := decoder{rest: value}
	p := pace{d.time(), d.time()}
	s.decoded(&d, "pace")
	return p
}

func (s *Scheduler) putPace(tenant Name, p pace) {
	s.rows.Put(s.nameKey(kindPace, tenant), appendUints(s.valueBuf[:0], uint64(p.next), uint64(p.interval)))
	s.dirty, s.sweep.at = true, min(s.sweep.at, s.nextSweep())
}

// tenantAllowedAt returns the earliest time of a tenant's next delivery.
func (s *Scheduler) tenantAllowedAt(tenant Name) int64 {
	if s.cfg.TenantRateCount <= 0 {
		return 0
	}
	return max(s.paceOf(tenant).next, s.windows[tenant].allowedAt(s.cfg.tenantRate(), s.clock))
}

// throttled reports whether the tenant rate holds back a lane.
func (s *Scheduler) throttled(l *lane) bool { return s.tenantAllowedAt(l.id.tenant) > s.clock }

// chargeTenant counts a delivery against the rate of its tenant. Only the lane that delivered is placed again. The
// tenant's other lanes move when their turn comes.
func (s *Scheduler) chargeTenant(tenant Name) {
	r := s.cfg.tenantRate()
	if r.count == 0 {
		return
	}
	slot := max(r.slot(s.paceOf(tenant).next, s.clock), s.resumeAt)
	s.putPace(tenant, pace{slot + r.interval, r.interval})
	if s.windows[tenant] == nil {
		s.windows[tenant] = new(window)
	}
	s.count(s.windows[tenant], r, slot, tenant)
}

// refundTenant reverses chargeTenant for a delivery whose slot is still the last one.
func (s *Scheduler) refundTenant(l *lease) {
	if p := s.paceOf(l.lane.tenant); p.next == l.start+p.interval {
		s.putPace(l.lane.tenant, pace{l.start, p.interval})
		s.windows[l.lane.tenant].uncountLast()
		s.wakeLanes(l.lane.tenant)
	}
}

// wakeLanes places the lanes of a tenant whose turns are in the future again, after its pace has changed.
func (s *Scheduler) wakeLanes(tenant Name) {
	for class := range uint8(classes) {
		if l := s.lane(laneOf(tenant, class)); l.turn.at > s.clock {
			s.place(l)
		}
	}
}

// nextSweep is late enough that a pass meets each row about twice for each time that it was written.
func (s *Scheduler) nextSweep() int64 {
	return jsapi.After(s.clock, max(s.tenantInterval(), minSweepPause))
}

// restartSweep makes a pass due at once, if there are pace rows.
func (s *Scheduler) restartSweep() {
	if s.sweep.at != Never {
		s.sweep = sweep{at: 1}
	}
}

func (s *Scheduler) loadSweep() {
	if _, _, ok := s.rows.Seek([]byte{kindPace}, []byte{kindPace + 1}); ok {
		s.sweep.at = 1
	}
}

// sweepPaces visits the next MaxStep pace rows, if a pass is due.
func (s *Scheduler) sweepPaces() {
	if s.sweep.at > s.clock {
		return
	}
	if s.sweep.from == nil {
		s.sweep.from = []byte{kindPace}
	}
	for range MaxStep {
		key, value, ok := s.rows.Seek(s.sweep.from, []byte{kindPace + 1})
		if !ok || len(key) != 1+len(Name{}) {
			s.sweep = sweep{at: Never}
			if s.loadSweep(); s.sweep.at != Never {
				s.sweep.at = s.nextSweep()
			}
			return
		}
		s.sweep.from = append(append(s.sweep.from[:0], key...), 0)
		s.revisePace(Name(key[1:]), s.decodePace(value))
	}
}

// revisePace deletes the row of an idle tenant, and converts one from an earlier setting.
func (s *Scheduler) revisePace(tenant Name, p pace) {
	held := p.next > s.clock || !s.windows[tenant].expire(s.clock)
	switch interval := s.tenantInterval(); {
	case interval == 0 || !held && p.next+rateBurst <= s.clock && s.tenants[tenant] == nil:
		delete(s.windows, tenant)
		s.rows.Delete(s.nameKey(kindPace, tenant))
		s.dirty = true
	case interval != p.interval:
		s.putPace(tenant, pace{max(p.next-p.interval, 0) + interval, interval})
	default:
		return
	}
	if held {
		s.wakeLanes(tenant)
	}
}
