package jobs

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

const (
	// MaxHeldTenants bounds the memory of holds, and the rows that Load reads. A further hold replaces the first to end.
	MaxHeldTenants = 100_000
	// MaxHeldValues is the same for the values of all limits.
	MaxHeldValues  = 10_000
	maxHoldLength  = time.Hour
	maxListedHolds = 20
	maxHoldLabel   = 255
)

// lifted is the end of a hold that LiftHolds has ended, and whose lanes the sweep has yet to wake.
const lifted = longAgo

// namedHold keeps the jobs of one tenant or value from being delivered.
type namedHold struct {
	name      Name
	label     string // the text of the name, if it is known
	until     int64
	heapIndex int
}

func (h *namedHold) before(other *namedHold) bool { return h.until < other.until }
func (h *namedHold) setIndex(i int)               { h.heapIndex = i }

// holdTable keeps the holds of a consumer and its tenants, or those of the values. They are in rows, and all of them in
// memory, so that a delivery reads no row for them.
//
// A hold moves no lane. When the turn of a held lane comes, it moves to the end of the hold, as it does under a tenant rate.
// Only a hold that ends early must therefore wake its lanes or its gate, which the argument wake of a method does.
type holdTable struct {
	policy *policy
	rows   *rowStore
	kind   byte
	limit  int // of the named holds

	// The fields of the consumer's row, which exists while one of them is not 0.
	until int64
	// generation lifts the tenants' rows that have a lower one, so lifting all holds takes a single write.
	generation uint64

	byName map[Name]*namedHold // nil until a name is first held
	byEnd  minHeap[*namedHold]
}

// endOf returns the end of a name's own hold, which may have passed, or 0.
func (ht *holdTable) endOf(name Name) int64 {
	if h := ht.byName[name]; h != nil {
		return h.until
	}
	return 0
}

// load reads all rows. One that cannot be decoded counts as lifted, so that the sweep deletes it.
func (ht *holdTable) load() {
	for from := []byte{ht.kind}; ; {
		key, value, ok := ht.rows.seek(from, []byte{ht.kind + 1})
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
			ht.add(&namedHold{name: Name(key[1:]), label: string(d.Rest), until: until})
		}
		from = keyAfter(from, key)
	}
}

func (ht *holdTable) add(h *namedHold) {
	if ht.byName == nil {
		ht.byName = map[Name]*namedHold{}
	}
	ht.byName[h.name] = h
	ht.byEnd.add(h)
}

func (ht *holdTable) remove(h *namedHold) {
	delete(ht.byName, h.name)
	ht.byEnd.remove(h.heapIndex)
	ht.rows.delete(ht.rows.nameKey(ht.kind, h.name))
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

// sweepNext deletes up to MaxStep holds that have ended.
func (ht *holdTable) sweepNext(wake func(Name)) {
	for n := 0; n < MaxStep && ht.nextSweep() <= ht.policy.clock; n++ {
		if h := ht.byEnd.first(); h != nil {
			ht.end(h, wake)
			continue
		}
		ht.until, ht.generation = 0, 0
		ht.rows.delete([]byte{ht.kind})
		ht.rows.dirty = true
	}
}

func (ht *holdTable) end(h *namedHold, wake func(Name)) {
	ht.remove(h)
	if h.until == lifted || h.until > ht.policy.clock {
		wake(h.name)
	}
}

// hold holds a name for a time, and reports whether that has prolonged its hold.
func (ht *holdTable) hold(name Name, label string, length time.Duration, wake func(Name)) bool {
	h := &namedHold{name: name, until: ht.endAfter(length)}
	if h.until <= max(ht.endOf(name), ht.policy.clock) {
		return false
	}
	if len(label) <= maxHoldLabel {
		h.label = label
	}
	switch old := ht.byName[name]; {
	case old != nil && old.until == lifted:
		ht.end(old, wake)
	case old != nil:
		h.label = cmp.Or(h.label, old.label)
		ht.byEnd.remove(old.heapIndex)
	case ht.byEnd.Len() >= ht.limit:
		ht.end(ht.byEnd.first(), wake)
	}
	ht.add(h)
	ht.putRow(ht.rows.nameKey(ht.kind, name), h.until, h.label)
	return true
}

// lift ends the hold of a name, and reports whether it had one.
func (ht *holdTable) lift(name Name, wake func(Name)) bool {
	held := ht.endOf(name) > ht.policy.clock
	if held {
		ht.end(ht.byName[name], wake)
	}
	return held
}

// liftAll ends all holds. The sweep wakes their names.
func (ht *holdTable) liftAll() {
	if ht.nextSweep() == Never {
		return
	}
	for _, h := range ht.byEnd.items { // equal ends are in heap order
		h.until = lifted
	}
	ht.until = 0
	ht.generation++
	ht.putRow([]byte{ht.kind}, 0, "")
}

// removeRange deletes the holds with from <= name < to, and reports whether there were any. It wakes none.
func (ht *holdTable) removeRange(from, to Name) (removed bool) {
	for name, h := range ht.byName {
		if bytes.Compare(from[:], name[:]) <= 0 && bytes.Compare(name[:], to[:]) < 0 {
			delete(ht.byName, name)
			ht.byEnd.remove(h.heapIndex)
			removed = true
		}
	}
	if removed {
		ht.rows.deleteRange(append([]byte{ht.kind}, from[:]...), append([]byte{ht.kind}, to[:]...))
		ht.rows.dirty = true
	}
	return removed
}

// HoldConsumer stops all deliveries for a time, of at most an hour. It never shortens an earlier hold.
func (s *Scheduler) HoldConsumer(length time.Duration, now int64) {
	s.index.advanceClock(now)
	if until := s.holds.endAfter(length); until > max(s.holds.until, s.policy.clock) {
		s.holds.until = until
		s.holds.putRow([]byte{s.holds.kind}, until, "")
	}
}

// HoldTenant is HoldConsumer for the jobs of one tenant. label is the tenant's text, or empty if that is not known. The
// Census can be incomplete afterwards.
func (s *Scheduler) HoldTenant(tenant Name, label string, length time.Duration, now int64) {
	s.index.advanceClock(now)
	if s.holds.hold(tenant, label, length, s.lanes.wakeTenant) && s.lanes.census.packed == nil {
		s.lanes.restartCensusTurns()
	}
}

// LiftHold ends the hold of a tenant, and reports whether it had one.
func (s *Scheduler) LiftHold(tenant Name, now int64) bool {
	s.index.advanceClock(now)
	return s.holds.lift(tenant, s.lanes.wakeTenant)
}

// LiftHolds ends all holds. The lanes of the tenants and the gates of the values wake in the next calls of ProcessDue.
func (s *Scheduler) LiftHolds() {
	s.holds.liftAll()
	s.gates.holds.liftAll()
}

// HeldUntil returns when neither a tenant nor the whole consumer is held any more. That time may have passed. It is
// Forever for a paused tenant.
func (s *Scheduler) HeldUntil(tenant Name) int64 {
	return max(s.holds.until, s.holds.endOf(tenant), s.policy.pausedUntil(tenant))
}

// TenantHeldUntil returns the end of a tenant's own hold, which may have passed, or 0.
func (s *Scheduler) TenantHeldUntil(tenant Name) int64 { return s.holds.endOf(tenant) }

// AtHoldLimit reports whether MaxHeldTenants are held.
func (s *Scheduler) AtHoldLimit() bool { return s.holds.byEnd.Len() >= MaxHeldTenants }

// DescribeHolds returns the holds that have not ended, or nil. A tenant whose text is not known is only counted.
func (s *Scheduler) DescribeHolds(now int64) *jsapi.Holds {
	now = max(now, s.policy.clock)
	var count int
	var longest []*namedHold
	longerFirst := func(a, b *namedHold) int {
		return cmp.Or(cmp.Compare(b.until, a.until), cmp.Compare(a.label, b.label))
	}
	for _, h := range slices.Backward(s.holds.byEnd.items) {
		if h.until <= now {
			continue
		}
		count++
		unnamed := h.label == "" && h.name != Name{}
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
