package jobs

type laneID struct {
	tenant   Name
	priority uint8
	reserved bool // see reserve.go
}

// lane holds the jobs of one priority and tenant. It is in memory while it is resident, and otherwise from its first
// use until the next Flush.
type lane struct {
	id             laneID
	fresh, resumed list
	packed         packedList             // new jobs too; see firstNew
	prefixes       [3][lanePrefixLen]byte // of the lists
	resumedNext    bool
	// turn is when the lane began to wait, or when its first job falls due. It is zero for an empty lane.
	turn   pos
	listed bool // turn is a row in the list of its class

	owner   *tenant // set while the lane is resident
	running int
	ranking *ranking[*lane] // the one that it is in, if any
	index   int
	asleep  bool // that ranking is Scheduler.sleeping
	touched bool // in Scheduler.touched
	dirty   bool
	stored  bool // it has a row

	counted censusEntry // as of its row, or of the last Census.update
}

// tenant is a tenant that holds leases.
type tenant struct {
	running int
	lanes   []*lane // the resident ones
}

// The flags of a lane row.
const (
	flagResumedNext = 1 << iota
	flagListed
)

// waiting marks the id of a turn that was due when it was made. The rest of such an id is an ordinal, which orders the
// turns of one instant. A turn in the future has the sequence of its job instead, so that a lane that keeps returning
// to it reuses one key.
const waiting = 1 << 63

// before ranks lanes whose turn has come by their running jobs. Sleeping lanes have their own ranking, by time alone.
func (l *lane) before(other *lane) bool {
	if l.running != other.running && !l.asleep {
		return l.running < other.running
	}
	return l.turn.before(other.turn)
}

func (l *lane) setIndex(i int) { l.index = i }

func (l *lane) empty() bool { return l.fresh.count+l.packed.count+l.resumed.count == 0 }

// firstNew returns the list that has the first new job. Both lists of new jobs are served as one, by position.
func (l *lane) firstNew() *list {
	if l.packed.count > 0 && (l.fresh.count == 0 || l.packed.head.before(l.fresh.head)) {
		return &l.packed.list
	}
	return &l.fresh
}

// startsWith reports whether a job is the first new one.
func (l *lane) startsWith(e *entry) bool {
	first := l.firstNew()
	return first.count > 0 && first.head == e.pos()
}

// due returns the time of the first job, or Never.
func (l *lane) due() int64 { return min(l.firstNew().due(), l.resumed.due()) }

// first returns the position of the first job of a lane that is not empty.
func (l *lane) first() pos {
	if fresh := l.firstNew(); fresh.due() <= l.resumed.due() {
		return fresh.head
	}
	return l.resumed.head
}

func (l *lane) listOf(e *entry) *list {
	if e.resumed {
		return &l.resumed
	}
	return &l.fresh
}

// next returns the list that supplies the next job of a lane that is ready.
func (l *lane) next(now int64) *list {
	fresh := l.firstNew()
	if l.resumed.due() <= now && (l.resumedNext || fresh.due() > now) {
		return &l.resumed
	}
	return fresh
}

// lanePrefixLen is the length of the prefix of a lane's list: kind, tenant, class and the number of the list.
const lanePrefixLen = 1 + len(Name{}) + 2

func newLane(id laneID) *lane {
	l := &lane{id: id}
	for i, list := range [...]*list{&l.fresh, &l.resumed, &l.packed.list} {
		list.prefix = append(append(append(l.prefixes[i][:0], kindEntry), id.tenant[:]...), id.class(), byte(i))
	}
	return l
}

// lane returns a lane, which it reads or creates if necessary.
func (s *Scheduler) lane(id laneID) *lane {
	if l := s.lanes[id]; l != nil {
		return l
	}
	l := newLane(id)
	if value, ok := s.rows.Get(s.laneKey(id)); ok {
		s.decodeLane(l, value)
	}
	s.lanes[id] = l
	s.touch(l)
	return l
}

func (s *Scheduler) decodeLane(l *lane, value []byte) {
	d := decoder{rest: value}
	flags := d.number()
	l.resumedNext, l.listed, l.stored, l.turn = flags&flagResumedNext != 0, flags&flagListed != 0, true, d.pos()
	d.list(&l.fresh)
	d.list(&l.resumed)
	d.packedList(&l.packed)
	s.decoded(&d, "lane")
	l.counted = l.censusEntry()
}

func (s *Scheduler) touch(l *lane) {
	if !l.touched {
		l.touched = true
		s.touched = append(s.touched, l)
	}
}

// flushLanes writes the lanes that changed, and forgets those that are not resident.
func (s *Scheduler) flushLanes() {
	for _, l := range s.touched {
		s.hintPassed(&l.fresh)
		s.hintPassed(&l.resumed)
		s.census.update(l)
		switch {
		case !l.dirty:
		case !l.empty():
			flags := bit(l.resumedNext, flagResumedNext) | bit(l.listed, flagListed)
			value := appendUints(s.valueBuf[:0], flags, uint64(l.turn.at), l.turn.id)
			s.rows.Put(s.laneKey(l.id), l.packed.append(l.resumed.append(l.fresh.append(value))))
			l.stored = true
		case l.stored:
			s.rows.Delete(s.laneKey(l.id))
			l.stored = false
		}
		l.touched, l.dirty = false, false
		if l.owner == nil {
			delete(s.lanes, l.id)
		}
	}
	clear(s.touched)
	s.touched = s.touched[:0]
}

// nextTurn returns the turn that a lane should have. A turn that has come is kept while the lane has a ready job,
// and the tenant rate allows it.
func (s *Scheduler) nextTurn(l *lane) pos {
	if l.empty() {
		return pos{}
	}
	first := l.first()
	switch first.at = max(first.at, s.tenantAllowedAt(l.id.tenant)); {
	case first.at > s.clock:
		return first
	case l.turn != pos{} && l.turn.at <= s.clock:
		return l.turn
	}
	s.ordinal++
	return pos{s.clock, waiting | s.ordinal}
}

// place updates the turn of a lane that changed.
func (s *Scheduler) place(l *lane) {
	s.touch(l)
	l.dirty, s.dirty = true, true
	l.resumedNext = l.resumedNext && !l.empty()
	turn := s.nextTurn(l)
	if l.listed && (l.owner != nil || turn != l.turn) {
		s.remove(&s.turns[l.id.class()], l.turn)
		l.listed = false
	}
	l.turn = turn
	if l.owner == nil && !l.listed && !l.empty() {
		s.insert(&s.turns[l.id.class()], turn, l.id.tenant[:])
		l.listed = true
	}
	s.rank(l)
}

// rank moves a lane to the ranking that it belongs in.
func (s *Scheduler) rank(l *lane) {
	var to *ranking[*lane]
	switch {
	case l.owner == nil || l.empty() || s.capped(l.owner):
	case l.turn.at <= s.clock:
		to = &s.ready[l.id.class()]
	default:
		to = &s.sleeping
	}
	if l.ranking != nil && l.ranking == to {
		to.fix(l.index)
		return
	}
	if l.ranking != nil {
		l.ranking.remove(l.index)
	}
	l.ranking, l.asleep = to, to == &s.sleeping
	if to != nil {
		to.add(l)
	}
}

func (s *Scheduler) capped(t *tenant) bool {
	return s.cfg.TenantMaxRunning > 0 && t.running >= s.cfg.TenantMaxRunning
}

func (t *tenant) adopt(l *lane) {
	if l.owner == nil {
		l.owner = t
		t.lanes = append(t.lanes, l)
	}
}

// countLease adds a lease to a lane and its tenant, and makes the lane resident.
func (s *Scheduler) countLease(l *lane) *tenant {
	t := s.tenants[l.id.tenant]
	if t == nil {
		t = &tenant{}
		s.tenants[l.id.tenant] = t
	}
	t.adopt(l)
	t.running++
	l.running++
	return t
}

// uncountLease reverses countLease. With a tenant's last lease, its lanes go to the end of their lists of turns.
func (s *Scheduler) uncountLease(l *lane) {
	t := l.owner
	wasCapped := s.capped(t)
	t.running--
	l.running--
	s.rank(l)
	switch {
	case t.running == 0:
		delete(s.tenants, l.id.tenant)
		for _, idle := range t.lanes {
			idle.owner, idle.turn = nil, pos{}
			s.place(idle)
		}
	case wasCapped:
		s.rankTenant(t)
	}
}

func (s *Scheduler) rankTenant(t *tenant) {
	for _, l := range t.lanes {
		s.rank(l)
	}
}
