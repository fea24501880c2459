package jobs

type laneID struct {
	tenant   Name
	priority uint8
	reserved bool // see reserve.go
}

// classes is the number of lanes that a tenant can have: an ordinary and a reserved one for each priority.
const classes = 2 * priorities

// class numbers the lanes of a tenant. It is part of their keys, and the priority for an ordinary lane.
func (id laneID) class() uint8 { return id.priority + uint8(valueIf(id.reserved, priorities)) }

func laneOf(tenant Name, class uint8) laneID {
	return laneID{tenant, class % priorities, class >= priorities}
}

// lane holds the jobs of one priority and tenant. It is in memory while it is resident, and otherwise from its first
// use until the next Flush.
type lane struct {
	id               laneID
	newJobs, resumed list
	packed           packedList             // new jobs too; see firstNew
	prefixes         [3][lanePrefixLen]byte // of the lists
	resumedNext      bool
	// turn is when the lane began to wait, or when its first job falls due. It is zero for an empty lane.
	turn   pos
	listed bool // turn is a row in the list of its class

	residentTenant *busyTenant // set while the lane is resident
	running        int
	heap           *minHeap[*lane] // the one that it is in, if any
	heapIndex      int
	asleep         bool // that ranking is Scheduler.sleeping
	touched        bool // in Scheduler.touched
	dirty          bool
	hasRow         bool // it has a row

	inCensus censusEntry // as of its row, or of the last Census.update
}

// lanePrefixLen is the length of the prefix of a lane's list: kind, tenant, class and the number of the list.
const lanePrefixLen = 1 + len(Name{}) + 2

func newLane(id laneID) *lane {
	l := &lane{id: id}
	for i, list := range [...]*list{&l.newJobs, &l.resumed, &l.packed.list} {
		prefix := append(l.prefixes[i][:0], kindEntry)
		prefix = append(prefix, id.tenant[:]...)
		list.prefix = append(prefix, id.class(), byte(i))
	}
	return l
}

// before ranks lanes whose turn has come by their running jobs. Sleeping lanes have their own ranking, by time alone.
func (l *lane) before(other *lane) bool {
	if l.running != other.running && !l.asleep {
		return l.running < other.running
	}
	return l.turn.before(other.turn)
}

func (l *lane) setIndex(i int) { l.heapIndex = i }

func (l *lane) jobCount() uint64 { return l.newJobs.count + l.packed.count + l.resumed.count }

func (l *lane) empty() bool { return l.jobCount() == 0 }

// firstNewList returns the list that has the first new job. Both lists of new jobs are served as one, by position.
func (l *lane) firstNewList() *list {
	if l.packed.count > 0 && (l.newJobs.count == 0 || l.packed.head.before(l.newJobs.head)) {
		return &l.packed.list
	}
	return &l.newJobs
}

// startsWith reports whether a job is the first new one.
func (l *lane) startsWith(e *entry) bool {
	first := l.firstNewList()
	return first.count > 0 && first.head == e.pos()
}

// firstDue returns the time of the first job, or Never.
func (l *lane) firstDue() int64 { return min(l.firstNewList().firstDue(), l.resumed.firstDue()) }

// firstPos returns the position of the first job of a lane that is not empty.
func (l *lane) firstPos() pos {
	if newJobs := l.firstNewList(); newJobs.firstDue() <= l.resumed.firstDue() {
		return newJobs.head
	}
	return l.resumed.head
}

func (l *lane) listOf(e *entry) *list {
	if e.resumed {
		return &l.resumed
	}
	return &l.newJobs
}

// nextList returns the list that supplies the next job of a lane that is ready.
func (l *lane) nextList(now int64) *list {
	newJobs := l.firstNewList()
	if l.resumed.firstDue() <= now && (l.resumedNext || newJobs.firstDue() > now) {
		return &l.resumed
	}
	return newJobs
}
