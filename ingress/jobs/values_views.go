package jobs

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The methods in this file report on limits, and on the jobs that lines hide from their lanes. They change nothing, and
// their cost does not grow with the number of waiting jobs.

// maxSampledLines bounds the lines that Upcoming and Startable read.
const maxSampledLines = 2 * MaxStep

// ValueBound returns the first bound that keeps the jobs of a value from starting, or "". until is its end, or 0 if that is
// not known.
func (s *Scheduler) ValueBound(value Name, now int64) (bound jsapi.LimitBound, until int64) {
	if value == (Name{}) {
		return "", 0
	}
	now = max(now, s.policy.clock)
	switch held, paced := s.gates.holds.endOf(value), s.gates.paces.allowedAt(value); {
	case s.policy.allowanceOf(value).Paused:
		return jsapi.BoundPaused, 0
	case held > now:
		return jsapi.BoundHold, held
	case s.gates.freeSlots(value) == 0:
		return jsapi.BoundMaxRunning, 0
	case paced > now:
		return jsapi.BoundRate, paced
	}
	return "", 0
}

// LimitLoad counts the leases of a limit, and the jobs at its gates.
func (s *Scheduler) LimitLoad(limit LimitID) jsapi.LimitLoad {
	load := jsapi.LimitLoad{Waiting: s.gates.waiting[limit]}
	for value, running := range s.gates.running {
		load.Running += valueIf(LimitOf(value) == limit, uint64(running))
	}
	return load
}

// ValueLoad is what one value has in one consumer.
type ValueLoad struct {
	jsapi.LimitLoad
	// HeldUntil is the end of its hold, which may have passed, or 0. Text is the text that came with that hold.
	HeldUntil int64
	Text      string
	// Sample is the sequence of one of its stored jobs, or 0.
	Sample uint64
}

// ValueLoad describes a value.
func (s *Scheduler) ValueLoad(value Name) (load ValueLoad) {
	g := s.gates.open(value)
	load.Running, load.Waiting = uint64(s.gates.running[value]), g.jobs
	if h := s.gates.holds.byName[value]; h != nil {
		load.HeldUntil, load.Text = h.until, h.label
	}
	if g.hasRow {
		load.Sample = cmp.Or(s.gates.firstWaiter(g), &line{}).jobs.head.id
	}
	for l := s.leases.oldest; l != nil && load.Running > 0 && load.Sample == 0; l = l.newer {
		load.Sample = valueIf(l.value == value && !l.gone, l.seq)
	}
	return load
}

// NextValue returns the first value above a name that has a gate, a lease or a hold.
func (s *Scheduler) NextValue(after Name) (first Name, found bool) {
	consider := func(value Name) {
		if bytes.Compare(value[:], after[:]) > 0 && (!found || bytes.Compare(value[:], first[:]) < 0) {
			first, found = value, true
		}
	}
	if len(s.gates.waiting) > 0 {
		key, _, _ := s.rows.seek(append(s.rows.nameKey(rowkind.Gate, after), 0), []byte{rowkind.Gate + 1})
		if len(key) == 1+len(Name{}) {
			consider(Name(key[1:]))
		}
	}
	for value := range s.gates.running {
		consider(value)
	}
	for value := range s.gates.holds.byName {
		consider(value)
	}
	return first, found
}

// sampleLines yields the first lines of a tenant, or of all tenants if it is nil.
func (ls *laneSet) sampleLines(tenant *Name) func(yield func(*line) bool) {
	from, to := []byte{rowkind.Line}, []byte{rowkind.Line + 1}
	if tenant != nil {
		from = append(from, tenant[:]...)
		to = slices.Concat(from, bytes.Repeat([]byte{math.MaxUint8}, lineIDLen))
	}
	return func(yield func(*line) bool) {
		for n, seen := 0, uint64(0); n < maxSampledLines && seen < ls.gates.jobs; n++ {
			key, _, ok := ls.rows.seek(from, to)
			if !ok || len(key) != 1+lineIDLen {
				return
			}
			from = keyAfter(from, key)
			ln := ls.rows.openLine(parseLineID(key[1:]))
			seen += ln.jobs.count
			if !yield(ln) {
				return
			}
		}
	}
}

// upcomingInLines returns ready jobs that are in no list of a lane, by priority. Each priority has up to limit, oldest
// first.
func (ls *laneSet) upcomingInLines(tenant Name, limit int, now int64) (found [priorities][]pos) {
	only := &tenant
	if tenant == (Name{}) {
		only = nil
	}
	for ln := range ls.sampleLines(only) {
		first := &found[ln.id.lane.priority]
		p, ok := ln.jobs.head, true
		for i := range ln.jobs.count {
			if i > 0 {
				p, ok = ls.rows.nextInList(&ln.jobs, p)
			}
			outranked := len(*first) == limit && (*first)[limit-1].before(p)
			if !ok || p.at > now || outranked {
				break
			}
			if i > 0 || ln.waiting {
				at, _ := slices.BinarySearchFunc(*first, p, pos.compare)
				*first = slices.Insert(*first, at, p)[:min(len(*first)+1, limit)]
			}
		}
	}
	return found
}

// startableInLines returns how many more jobs than its lists hold each lane could start within startHorizon. The number is
// negative if the values of its lines' heads lack room. It samples the lines, beginning with those whose gates are due.
func (ls *laneSet) startableInLines(now int64) map[laneID]int64 {
	gt := ls.gates
	more, room, seen := map[laneID]int64{}, map[Name]int64{}, map[lineID]bool{}
	visit := func(ln *line) {
		if ln == nil || seen[ln.id] || ln.jobs.head.at > now {
			return
		}
		seen[ln.id] = true
		value, tenant := ln.id.value, ln.id.lane.tenant
		if _, known := room[value]; !known && gt.allowedAt(value) < now+startHorizon && gt.holds.endOf(value) <= now {
			paced := ls.policy.valueRate(value).startsInHorizon(gt.paces.allowedAt(value), now)
			room[value] = min(gt.freeSlots(value), paced)
		}
		starts := min(int64(ln.jobs.count), room[value])
		if t := ls.tenants[tenant]; t != nil {
			starts = min(starts, freeSlots(t.maxRunning, t.running))
		}
		if ls.tenantAllowedAt(tenant) < now+startHorizon && ls.holds.endOf(tenant) <= now {
			room[value] -= starts
		}
		more[ln.id.lane] += starts - int64(valueIf(!ln.waiting, 1))
	}
	for _, timers := range [...]*list{&gt.spare, &gt.due} {
		p := timers.head
		for i := range min(timers.count, MaxStep) {
			if i > 0 {
				p, _ = ls.rows.nextInList(timers, p)
			}
			if p.at >= now+startHorizon {
				break
			}
			if g := gt.gateAt(timers, p); g != nil {
				visit(gt.firstWaiter(g))
			}
		}
	}
	for ln := range ls.sampleLines(nil) {
		visit(ln)
	}
	return more
}
