package jobs

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

const (
	// MaxHeldTenants bounds the memory of holds, and the rows that Load reads. A further hold replaces the first to end.
	MaxHeldTenants = 100_000
	maxHoldLength  = time.Hour
	maxListedHolds = 20
	maxHoldLabel   = 255
)

// lifted is the end of a hold that LiftHolds has ended, and whose lanes the sweep has yet to wake.
const lifted = longAgo

// tenantHold keeps the jobs of one tenant from being delivered.
type tenantHold struct {
	tenant    Name
	label     string // the text of the tenant, if it is known
	until     int64
	heapIndex int
}

func (h *tenantHold) before(other *tenantHold) bool { return h.until < other.until }
func (h *tenantHold) setIndex(i int)                { h.heapIndex = i }

// holdTable keeps the holds of a consumer in rows, and all of them in memory, so that a delivery reads no row for them.
//
// A hold moves no lane. When the turn of a held lane comes, it moves to the end of the hold, as it does under a tenant rate.
// Only a hold that ends early must therefore wake its lanes.
type holdTable struct {
	policy *policy
	rows   *rowStore

	// The fields of the consumer's row, which exists while one of them is not 0.
	until int64
	// generation lifts the tenants' rows that have a lower one, so lifting all holds takes a single write.
	generation uint64

	byTenant map[Name]*tenantHold // nil until a tenant is first held
	byEnd    minHeap[*tenantHold]
}

// tenantUntil returns the end of a tenant's own hold, which may have passed, or 0.
func (ht *holdTable) tenantUntil(tenant Name) int64 {
	if h := ht.byTenant[tenant]; h != nil {
		return h.until
	}
	return 0
}

// load reads all rows. One that cannot be decoded counts as lifted, so that the sweep deletes it.
func (ht *holdTable) load() {
	for from := []byte{rowkind.Hold}; ; {
		key, value, ok := ht.rows.seek(from, []byte{rowkind.Hold + 1})
		if !ok {
			return
		}
		d := decoder{Rest: value}
		until, generation := d.time(), d.Uvarint()
		if d.Failed || generation < ht.generation {
			until = lifted
		}
		switch len(key) {
		case 1:
			ht.until, ht.generation = until, generation
		case 1 + len(Name{}):
			ht.add(&tenantHold{tenant: Name(key[1:]), label: string(d.Rest), until: until})
		}
		from = keyAfter(from, key)
	}
}

func (ht *holdTable) add(h *tenantHold) {
	if ht.byTenant == nil {
		ht.byTenant = map[Name]*tenantHold{}
	}
	ht.byTenant[h.tenant] = h
	ht.byEnd.add(h)
}

func (ht *holdTable) remove(h *tenantHold) {
	delete(ht.byTenant, h.tenant)
	ht.byEnd.remove(h.heapIndex)
	ht.rows.delete(ht.rows.nameKey(rowkind.Hold, h.tenant))
	ht.rows.dirty = true
}

func (ht *holdTable) putRow(key []byte, until int64, label string) {
	ht.rows.put(key, append(codec.AppendUvarints(ht.rows.valueBuf[:0], uint64(until), ht.generation), label...))
	ht.rows.dirty = true
}

func (ht *holdTable) endAfter(length time.Duration) int64 {
	return jsapi.After(ht.policy.clock, int64(min(length, maxHoldLength)))
}

// nextSweep returns when a row can be deleted, or Never. The consumer's row is the last to go.
func (ht *holdTable) nextSweep() int64 {
	switch h := ht.byEnd.first(); {
	case h != nil:
		return max(h.until, longAgo)
	case ht.until != 0 || ht.generation != 0:
		return max(ht.until, longAgo)
	}
	return Never
}

// sweepHolds deletes up to MaxStep holds that have ended.
func (ls *laneSet) sweepHolds() {
	ht := ls.holds
	for n := 0; n < MaxStep && ht.nextSweep() <= ls.policy.clock; n++ {
		if h := ht.byEnd.first(); h != nil {
			ls.endHold(h)
			continue
		}
		ht.until, ht.generation = 0, 0
		ls.rows.delete([]byte{rowkind.Hold})
		ls.rows.dirty = true
	}
}

func (ls *laneSet) endHold(h *tenantHold) {
	ls.holds.remove(h)
	if h.until == lifted || h.until > ls.policy.clock {
		ls.wakeTenant(h.tenant)
	}
}

// HoldConsumer stops all deliveries for a time, of at most an hour. It never shortens an earlier hold.
func (s *Scheduler) HoldConsumer(length time.Duration, now int64) {
	s.index.advanceClock(now)
	if until := s.holds.endAfter(length); until > max(s.holds.until, s.policy.clock) {
		s.holds.until = until
		s.holds.putRow([]byte{rowkind.Hold}, until, "")
	}
}

// HoldTenant is HoldConsumer for the jobs of one tenant. label is the tenant's text, or empty if that is not known. The
// Census can be incomplete afterwards.
func (s *Scheduler) HoldTenant(tenant Name, label string, length time.Duration, now int64) {
	s.index.advanceClock(now)
	ht := &s.holds
	h := &tenantHold{tenant: tenant, until: ht.endAfter(length)}
	if h.until <= max(ht.tenantUntil(tenant), s.policy.clock) {
		return
	}
	if len(label) <= maxHoldLabel {
		h.label = label
	}
	switch old := ht.byTenant[tenant]; {
	case old != nil && old.until == lifted:
		s.lanes.endHold(old)
	case old != nil:
		h.label = cmp.Or(h.label, old.label)
		ht.byEnd.remove(old.heapIndex)
	case ht.byEnd.Len() >= MaxHeldTenants:
		s.lanes.endHold(ht.byEnd.first())
	}
	ht.add(h)
	ht.putRow(s.rows.nameKey(rowkind.Hold, tenant), h.until, h.label)
	if s.lanes.census.packed == nil {
		s.lanes.restartCensusTurns()
	}
}

// LiftHold ends the hold of a tenant, and reports whether it had one.
func (s *Scheduler) LiftHold(tenant Name, now int64) bool {
	s.index.advanceClock(now)
	held := s.holds.tenantUntil(tenant) > s.policy.clock
	if held {
		s.lanes.endHold(s.holds.byTenant[tenant])
	}
	return held
}

// LiftHolds ends all holds. The lanes of the tenants wake in the next calls of ProcessDue.
func (s *Scheduler) LiftHolds() {
	ht := &s.holds
	if ht.nextSweep() == Never {
		return
	}
	for _, h := range ht.byEnd.items { // equal ends are in heap order
		h.until = lifted
	}
	ht.until = 0
	ht.generation++
	ht.putRow([]byte{rowkind.Hold}, 0, "")
}

// HeldUntil returns when neither a tenant nor the whole consumer is held any more. That time may have passed. It is
// Forever for a paused tenant.
func (s *Scheduler) HeldUntil(tenant Name) int64 {
	return max(s.holds.until, s.holds.tenantUntil(tenant), s.policy.pausedUntil(tenant))
}

// TenantHeldUntil returns the end of a tenant's own hold, which may have passed, or 0.
func (s *Scheduler) TenantHeldUntil(tenant Name) int64 { return s.holds.tenantUntil(tenant) }

// AtHoldLimit reports whether MaxHeldTenants are held.
func (s *Scheduler) AtHoldLimit() bool { return s.holds.byEnd.Len() >= MaxHeldTenants }

// DescribeHolds returns the holds that have not ended, or nil. A tenant whose text is not known is only counted.
func (s *Scheduler) DescribeHolds(now int64) *jsapi.Holds {
	now = max(now, s.policy.clock)
	var count int
	var longest []*tenantHold
	longerFirst := func(a, b *tenantHold) int {
		return cmp.Or(cmp.Compare(b.until, a.until), cmp.Compare(a.label, b.label))
	}
	for _, h := range slices.Backward(s.holds.byEnd.items) {
		if h.until <= now {
			continue
		}
		count++
		unnamed := h.label == "" && h.tenant != Name{}
		outranked := len(longest) == maxListedHolds && h.before(longest[maxListedHolds-1])
		if unnamed || outranked {
			continue
		}
		i, _ := slices.BinarySearchFunc(longest, h, longerFirst)
		longest = slices.Insert(longest, i, h)
		longest = longest[:min(len(longest), maxListedHolds)]
	}
	if count == 0 && s.holds.until <= now {
		return nil
	}
	holds := &jsapi.Holds{TenantCount: count}
	if s.holds.until > now {
		holds.Until = Timestamp(s.holds.until)
	}
	for _, h := range longest {
		holds.Tenants = append(holds.Tenants, jsapi.TenantHold{Tenant: h.label, Until: Timestamp(h.until)})
	}
	return holds
}
