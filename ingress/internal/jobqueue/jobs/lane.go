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

// laneSet holds the lanes of a consumer, and decides which lane delivers next.
//
// A lane with jobs waits for its turn in one of two ways:
//
//   - A listed lane has a turn row in the list of its class, and need not be in memory. This is the usual state, so a
//     consumer can have any number of tenants.
//   - A resident lane stays in memory and has no turn row, so that serving it rewrites none. It is in the ready heap of its
//     class, in the sleeping heap, or in no heap while it is empty or its tenant is at Config.TenantMaxRunning.
//
// A lane becomes resident when it delivers a job, or when its turn comes while its tenant is at that cap. It is listed
// again when its tenant's last lease ends. Every change of a lane's jobs is followed by updateTurn.
type laneSet struct {
	policy *policy
	rows   *rowStore
	rates  *rateLimiter
	delays *delayCounts

	entries uint64 // the jobs in all lanes, whether ready or delayed

	byID    map[laneID]*lane // the resident lanes, and the touched ones
	touched []*lane          // the lanes that were read or changed since the last flush
	tenants map[Name]*tenant // the tenants that hold leases

	turns       [classes]list           // the turn rows of the listed lanes
	ready       [classes]ranking[*lane] // the resident lanes whose turn has come
	sleeping    ranking[*lane]          // the resident lanes whose turn is in the future
	lastOrdinal uint64                  // see nextTurn

	census laneCensus
}

// open returns a lane, which it reads or creates if necessary.
func (ls *laneSet) open(id laneID) *lane {
	if l := ls.byID[id]; l != nil {
		return l
	}
	l := newLane(id)
	if value, ok := ls.rows.get(ls.rows.laneKey(id)); ok {
		ls.decodeLane(l, value)
	}
	ls.byID[id] = l
	ls.touch(l)
	return l
}

func (ls *laneSet) decodeLane(l *lane, value []byte) {
	d := decoder{rest: value}
	flags := d.number()
	l.resumedNext, l.listed, l.stored, l.turn = flags&flagResumedNext != 0, flags&flagListed != 0, true, d.pos()
	d.list(&l.fresh)
	d.list(&l.resumed)
	d.packedList(&l.packed)
	ls.rows.checkDecoded(&d, "lane")
	l.counted = l.censusEntry()
}

func (ls *laneSet) touch(l *lane) {
	if !l.touched {
		l.touched = true
		ls.touched = append(ls.touched, l)
	}
}

// flush writes the lanes that changed, and forgets those that are not resident.
func (ls *laneSet) flush() {
	for _, l := range ls.touched {
		ls.rows.hintPassed(&l.fresh)
		ls.rows.hintPassed(&l.resumed)
		ls.census.update(l)
		switch {
		case !l.dirty:
		case !l.empty():
			flags := bit(l.resumedNext, flagResumedNext) | bit(l.listed, flagListed)
			value := appendUints(ls.rows.valueBuf[:0], flags, uint64(l.turn.at), l.turn.id)
			ls.rows.put(ls.rows.laneKey(l.id), l.packed.append(l.resumed.append(l.fresh.append(value))))
			l.stored = true
		case l.stored:
			ls.rows.delete(ls.rows.laneKey(l.id))
			l.stored = false
		}
		l.touched, l.dirty = false, false
		if l.owner == nil {
			delete(ls.byID, l.id)
		}
	}
	clear(ls.touched)
	ls.touched = ls.touched[:0]
}

// nextTurn returns the turn that a lane should have. A turn that has come is kept while the lane has a ready job,
// and the tenant rate allows it.
func (ls *laneSet) nextTurn(l *lane) pos {
	if l.empty() {
		return pos{}
	}
	first := l.first()
	switch first.at = max(first.at, ls.rates.tenantAllowedAt(l.id.tenant)); {
	case first.at > ls.policy.clock:
		return first
	case l.turn != pos{} && l.turn.at <= ls.policy.clock:
		return l.turn
	}
	ls.lastOrdinal++
	return pos{ls.policy.clock, waiting | ls.lastOrdinal}
}

// updateTurn updates the turn of a lane that changed.
func (ls *laneSet) updateTurn(l *lane) {
	ls.touch(l)
	l.dirty, ls.rows.dirty = true, true
	l.resumedNext = l.resumedNext && !l.empty()
	turn := ls.nextTurn(l)
	if l.listed && (l.owner != nil || turn != l.turn) {
		ls.rows.removeFromList(&ls.turns[l.id.class()], l.turn)
		l.listed = false
	}
	l.turn = turn
	if l.owner == nil && !l.listed && !l.empty() {
		ls.rows.insertInList(&ls.turns[l.id.class()], turn, l.id.tenant[:], ls.policy.clock)
		l.listed = true
	}
	ls.updateHeap(l)
}

// updateHeap moves a lane to the ranking that it belongs in.
func (ls *laneSet) updateHeap(l *lane) {
	var to *ranking[*lane]
	switch {
	case l.owner == nil || l.empty() || ls.policy.atTenantCap(l.owner):
	case l.turn.at <= ls.policy.clock:
		to = &ls.ready[l.id.class()]
	default:
		to = &ls.sleeping
	}
	if l.ranking != nil && l.ranking == to {
		to.fix(l.index)
		return
	}
	if l.ranking != nil {
		l.ranking.remove(l.index)
	}
	l.ranking, l.asleep = to, to == &ls.sleeping
	if to != nil {
		to.add(l)
	}
}

func (p *policy) atTenantCap(t *tenant) bool {
	return p.cfg.TenantMaxRunning > 0 && t.running >= p.cfg.TenantMaxRunning
}

func (t *tenant) adopt(l *lane) {
	if l.owner == nil {
		l.owner = t
		t.lanes = append(t.lanes, l)
	}
}

// countLease adds a lease to a lane and its tenant, and makes the lane resident.
func (ls *laneSet) countLease(id laneID) *tenant {
	l := ls.open(id)
	t := ls.tenants[l.id.tenant]
	if t == nil {
		t = &tenant{}
		ls.tenants[l.id.tenant] = t
	}
	t.adopt(l)
	t.running++
	l.running++
	return t
}

// uncountLease reverses countLease. With a tenant's last lease, its lanes go to the end of their lists of turns.
func (ls *laneSet) uncountLease(id laneID) {
	l := ls.open(id)
	t := l.owner
	wasCapped := ls.policy.atTenantCap(t)
	t.running--
	l.running--
	ls.updateHeap(l)
	switch {
	case t.running == 0:
		delete(ls.tenants, l.id.tenant)
		for _, idle := range t.lanes {
			idle.owner, idle.turn = nil, pos{}
			ls.updateTurn(idle)
		}
	case wasCapped:
		ls.updateTenantHeaps(t)
	}
}

func (ls *laneSet) updateTenantHeaps(t *tenant) {
	for _, l := range t.lanes {
		ls.updateHeap(l)
	}
}

// wakeDue moves the sleeping lanes whose turn has come to the ready heaps.
func (ls *laneSet) wakeDue() {
	for l := ls.sleeping.first(); l != nil && l.turn.at <= ls.policy.clock; l = ls.sleeping.first() {
		ls.updateHeap(l)
	}
}

// readyCount returns the number of entries that are not counted as delayed.
func (ls *laneSet) readyCount() uint64 { return ls.entries - ls.delays.jobs }
