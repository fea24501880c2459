package jobs

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// The methods in this file change nothing, and their cost does not grow with the number of waiting jobs.

// NextRetry returns the first job at or above a sequence that has a job row, or 0. retry reports whether that job is
// delayed after a failed or held run. If the search stops after many deleted rows, seq is the last sequence that was
// searched, and retry is false.
func (s *Scheduler) NextRetry(from uint64, now int64) (seq uint64, retry bool) {
	key, value, found := s.rows.newSeeker(rowkind.Job).seek(s.rows.numberKey(rowkind.Job, from))
	if key == nil {
		return 0, false
	}
	if !found {
		return lastNumber(key) - 1, false
	}
	d := decoder{Rest: value}
	e := d.entry()
	delayed := e.at > max(now, s.policy.clock) && e.at < WaitingDueTime
	return e.seq, e.deliveries+e.held.count > 0 && !e.dead && !e.parked && delayed
}

// NextTenant returns the first tenant above a name that has a lane row. ActiveTenants returns the tenants that may have
// none.
func (s *Scheduler) NextTenant(after Name) (tenant Name, ok bool) {
	key, _, ok := s.rows.seek(append(s.rows.nameKey(rowkind.Lane, after), classes), []byte{rowkind.Lane + 1})
	if ok {
		copy(tenant[:], key[1:])
	}
	return tenant, ok
}

// ActiveTenants returns the tenants that have a lane in memory, a lease or a dead job, possibly with duplicates. If there
// are more than maxFind dead jobs, it omits their tenants and complete is false. Blocked jobs need no search, because the
// owner of their key has the same tenant.
func (s *Scheduler) ActiveTenants() (tenants []Name, complete bool) {
	for id := range s.lanes.byID { // a lease keeps its lane in memory
		tenants = append(tenants, id.tenant)
	}
	dead, complete := s.index.findDead()
	for _, seq := range dead {
		e, _ := s.rows.jobRow(seq)
		tenants = append(tenants, e.lane.tenant)
	}
	return tenants, complete
}

// Upcoming is a ready job.
type Upcoming struct {
	Seq      uint64
	Priority uint8
	// Round counts the jobs of its lane that are ahead of it.
	Round int
}

// Upcoming returns up to limit ready jobs in the order in which they would run if no limit applied and no job arrived or
// failed: by priority, and within a priority one job per lane in turn. The jobs that lines hide follow the others of their
// priority. If tenant is not the zero Name, it returns only that tenant's jobs.
func (s *Scheduler) Upcoming(tenant Name, limit int, now int64) (found []Upcoming) {
	now = max(now, s.policy.clock)
	hidden := s.lanes.upcomingInLines(tenant, limit, now)
	for priority := priorities - 1; priority >= 0 && len(found) < limit; priority-- {
		var lanes []*lane
		for _, class := range [...]uint8{uint8(priority), uint8(firstReservedClass + priority)} {
			if tenant == (Name{}) {
				lanes = append(lanes, s.lanes.copyFirstLanes(class, limit, now)...)
			} else {
				lanes = append(lanes, s.lanes.copyLane(laneOf(tenant, class)))
			}
		}
		for round := 0; len(lanes) > 0 && len(found) < limit; round++ {
			lanes = slices.DeleteFunc(lanes, func(l *lane) bool { return l.firstDue() > now })
			for _, l := range lanes[:min(len(lanes), limit-len(found))] {
				found = append(found, Upcoming{s.lanes.popFromCopy(l, now), uint8(priority), round})
			}
		}
		for _, p := range hidden[priority][:min(len(hidden[priority]), limit-len(found))] {
			found = append(found, Upcoming{p.id, uint8(priority), limit})
		}
	}
	return found
}

// copyLane returns a copy of a lane, which may be empty.
func (ls *laneSet) copyLane(id laneID) *lane {
	if l := ls.byID[id]; l != nil {
		return new(*l)
	}
	l := newLane(id)
	if value, ok := ls.rows.get(ls.rows.laneKey(id)); ok {
		ls.decodeLane(l, value)
	}
	return l
}

// copyFirstLanes returns copies of the ready resident lanes of a class and of its first limit listed lanes, in the order in
// which they would deliver.
func (ls *laneSet) copyFirstLanes(class uint8, limit int, now int64) (lanes []*lane) {
	for id, l := range ls.byID {
		if id.class() == class && !l.listed && l.firstDue() <= now && l.turn.at != Forever {
			lanes = append(lanes, new(*l))
		}
	}
	turns := &ls.turns[class]
	p, ok := turns.head, true
	for i := range min(turns.count, uint64(limit)) {
		if i > 0 {
			p, ok = ls.rows.nextInList(turns, p)
		}
		notDue := p.at > now && (p.at == Forever || !ls.policy.mayHaveTenantRates())
		if !ok || notDue {
			break
		}
		if tenant, _ := ls.rows.getFromList(turns, p); len(tenant) == len(Name{}) {
			lanes = append(lanes, ls.copyLane(laneOf(Name(tenant), class)))
		}
	}
	slices.SortFunc(lanes, func(a, b *lane) int {
		return cmp.Or(cmp.Compare(max(a.turn.at, now), max(b.turn.at, now)), a.load()-b.load(),
			cmp.Compare(a.turn.at, b.turn.at), cmp.Compare(a.turn.id, b.turn.id))
	})
	return lanes
}

// popFromCopy returns the next job of a ready lane's copy, and moves the copy past it.
func (ls *laneSet) popFromCopy(l *lane, now int64) (seq uint64) {
	from := l.nextList(now)
	seq = from.head.id
	l.resumedNext = from != &l.resumed
	ok := from.count > 1
	switch {
	case !ok:
	case from == &l.packed.list:
		from.head, ok = ls.rows.nextPacked(&l.packed, seq)
	default:
		from.head, ok = ls.rows.nextInList(from, from.head)
	}
	from.count--
	if !ok {
		from.clear()
	}
	return seq
}
