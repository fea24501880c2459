package scenarios_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/removal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/writeback"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file recounts a queue from its stored rows. It decodes them as docs/contributing/formats.md describes, and shares no
// code with the scheduler.

// The kinds of a consumer's rows, and some of the queue's.
const (
	rowState = iota + 1
	rowLease
	rowJob
	rowEntry
	rowLane
	rowTurn
	rowKey
	rowChain
	rowBucket
	rowDead
	rowUnique

	rowRebuild, rowKept, rowHandover = 14, 15, 16
	rowErrors, rowProgress           = 32, 33
	rowStepsHead, rowsSteps          = 96, 100
)

// The flags of a stored job.
const (
	isResumed, isDelayed, isDead, hasTenant, hasKey, hasUnique = 1, 2, 4, 8, 16, 32
	isBackingOff, wasSnoozed                                   = 64, 256
	isParked, hasLimits, hasBackoff                            = 128, 512, 1024
	isCounted, isRaised, isSuspect, isReserved                 = 2048, 4096, 8192, 16384
	hasWait                                                    = 32768
)

// fields reads the value of a row. It panics if that is too short.
type fields []byte

func (f *fields) number() uint64 {
	value, size := binary.Uvarint(*f)
	if size <= 0 {
		panic("a row is too short")
	}
	*f = (*f)[size:]
	return value
}

func (f *fields) take(size uint64) []byte {
	taken := (*f)[:size]
	*f = (*f)[size:]
	return taken
}

func (f *fields) skip(numbers int) {
	for range numbers {
		f.number()
	}
}

type position struct{ at, id uint64 }

func (p position) compare(q position) int {
	return cmp.Or(cmp.Compare(p.at, q.at), cmp.Compare(p.id, q.id))
}

func (f *fields) position() position { return position{f.number(), f.number()} }

func positionIn(key []byte) position {
	key = key[len(key)-16:]
	return position{binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:])}
}

type storedList struct {
	count uint64
	head  position
	gaps  [][2]position
}

func (f *fields) list() (l storedList) {
	l.count = f.number()
	if l.count > 0 {
		l.head = f.position()
		for range f.number() {
			l.gaps = append(l.gaps, [2]position{f.position(), f.position()})
		}
	}
	return l
}

// indexedJob is a job as an index holds it.
type indexedJob struct {
	place                                string // lease, lane, parked, chain, dead or kept
	flags, priority, seq, at, deliveries uint64
	tenant, key                          jobs.Name
	consumerSeq                          uint64 // of its lease
	gone                                 bool   // only its lease remains
}

func (f *fields) job(place string) *indexedJob {
	j := &indexedJob{place: place, flags: f.number(), priority: f.number(), seq: f.number(), at: f.number(), deliveries: f.number()}
	if j.flags&hasTenant != 0 {
		j.tenant = jobs.Name(f.take(16))
	}
	if j.flags&hasKey != 0 {
		j.key = jobs.Name(f.take(16))
	}
	if j.flags&hasUnique != 0 {
		f.take(16)
	}
	for _, extra := range [...][2]int{{hasLimits, 2}, {hasBackoff, 2}, {isRaised, 1}, {isSuspect, 2}, {hasWait, 2}} {
		if j.flags&uint64(extra[0]) != 0 {
			f.skip(extra[1])
		}
	}
	return j
}

// lane returns the tenant and the class, as the keys of its lane have them.
func (j *indexedJob) lane() string {
	class := j.priority
	if j.flags&isReserved != 0 {
		class += 10
	}
	return string(append(j.tenant[:], byte(class)))
}

type row struct{ key, value []byte }

// sortedRows is the part of writeback.Store that reading a redo log needs.
type sortedRows struct {
	writeback.Store

	rows []row
}

func (s *sortedRows) Seek(from, to []byte) (key, value []byte, ok bool) {
	i, _ := slices.BinarySearchFunc(s.rows, from, func(r row, key []byte) int { return bytes.Compare(r.key, key) })
	if i == len(s.rows) || bytes.Compare(s.rows[i].key, to) >= 0 {
		return nil, nil, false
	}
	return s.rows[i].key, s.rows[i].value, true
}

func (s *sortedRows) Get(key []byte) (value []byte, ok bool) {
	_, value, ok = s.Seek(key, append(slices.Clip(key), 0))
	return value, ok
}

func (s *sortedRows) Scan(from, to []byte, _ int, f func(key, value []byte)) []byte {
	for _, r := range s.rows {
		if bytes.Compare(from, r.key) <= 0 && bytes.Compare(r.key, to) < 0 {
			f(r.key, r.value)
		}
	}
	return to
}

// byKind replays the journal, if there is one, and returns the rows without the first byte of their keys.
func (s *sortedRows) byKind() map[byte][]row {
	buffer, err := writeback.Load(s, writeback.NewPool(writeback.Config{Bytes: 1 << 30}))
	if err != nil {
		panic(err)
	}
	kinds := map[byte][]row{}
	for from := []byte{0}; ; {
		key, value, ok := buffer.Seek(from, []byte{0xf0})
		if !ok {
			return kinds
		}
		from = append(bytes.Clone(key), 0)
		kinds[key[0]] = append(kinds[key[0]], row{from[1:len(key)], bytes.Clone(value)})
	}
}

// recount is a queue as its stored rows describe it.
type recount struct {
	removals    removal.State
	outputBytes uint64
	kept        int // the jobs that are kept for a redrive
	jobs        map[uint64]*storedJob
	schedules   uint64
	indexes     map[string]*storedIndex // by consumer
	tenants     map[jobs.Name]jsapi.TenantSettings
	problems    []string
}

type storedJob struct {
	jobs.Job

	subject string
	entry   *indexedJob // nil if no index has it
}

func (r *recount) expect(ok bool, format string, args ...any) {
	if !ok {
		r.problems = append(r.problems, fmt.Sprintf(format, args...))
	}
}

// storedIndex is the index of one consumer.
type storedIndex struct {
	queue   *recount
	name    string
	filters []string
	rows    map[byte][]row

	clock, backlog, purged, counted, overlap uint64
	stated                                   indexCounts
	buckets, dead                            storedList
	turns                                    [20]storedList

	jobs   map[uint64]*indexedJob
	found  indexCounts
	counts jsapi.JobCounts // as the consumer's info must have them
}

type indexCounts struct{ entries, delayed, blocked, redelivered, leases uint64 }

// recount reads the queue S from the store.
func (n *node) recount() *recount {
	n.T.Helper()
	check := func(err error) {
		n.T.Helper()
		if err != nil {
			n.T.Fatal(err)
		}
	}
	entry, _ := n.Directory().Row("A", "S")
	store, r := n.Group.Store, &recount{jobs: map[uint64]*storedJob{}, indexes: map[string]*storedIndex{}}
	stream, err := store.Stream(entry.ID)
	check(err)
	description, err := plan.ParseStreamDescription(stream.Description)
	check(err)
	settings, size := description.Config.JobQueue(), uint64(0)
	rules := jobs.Rules{KeyFromSubject: settings.KeyFromSubject, TenantToken: settings.TenantToken}
	check(store.Scan(entry.ID, stream.State.FirstSeq, func(seq uint64, serialized []byte) bool {
		message, err := record.ParseMessage(seq, serialized)
		check(err)
		size += plan.StoredSize(message.Subject, message.Header, message.Payload)
		if job, ok := rules.Read(&message); ok {
			r.jobs[seq] = &storedJob{Job: job, subject: message.Subject}
		} else {
			r.schedules++
		}
		return true
	}))
	r.expect(stream.State.Messages == uint64(len(r.jobs))+r.schedules && stream.State.Bytes == size,
		"the stream counts %+v for %d jobs, %d schedules and %d bytes", stream.State, len(r.jobs), r.schedules, size)

	rows := map[uint32][]row{}
	_, err = store.JobRows(entry.ID, nil, []byte{0xff}, math.MaxInt32, func(key, value []byte) bool {
		owner := binary.BigEndian.Uint32(key)
		rows[owner] = append(rows[owner], row{bytes.Clone(key[4:]), bytes.Clone(value)})
		return true
	})
	check(err)
	check(store.Consumers(entry.ID, func(c record.StoredConsumer) bool {
		d, err := plan.ParseConsumerDescription(c.Description)
		check(err)
		x := &storedIndex{queue: r, name: d.Config.Name, filters: d.Config.Filters(), jobs: map[uint64]*indexedJob{}}
		x.rows = (&sortedRows{rows: rows[uint32(c.ID)]}).byKind()
		delete(rows, uint32(c.ID))
		r.indexes[x.name] = x
		return true
	}))
	queueRows := rows[0]
	delete(rows, 0)
	r.expect(len(rows) == 0, "deleted consumers have left rows: %v", rows)
	for _, x := range r.indexes {
		x.read()
	}
	kept := r.checkKept(queueRows)
	r.checkQueueRows(queueRows, kept)
	r.checkRemovals(queueRows, kept)
	r.checkHolders()
	r.checkCascades(queueRows)
	r.checkOutput(queueRows)
	r.checkTenants(queueRows)
	return r
}

// checkQueueRows checks that the names, errors and checkpoints of jobs leave with them.
func (r *recount) checkQueueRows(rows []row, kept map[uint64]bool) {
	var heads, stated uint64
	for _, row := range rows {
		switch kind, value := row.key[0], fields(row.value); kind {
		case rowUnique:
			seq, name := value.number(), jobs.Name(row.key[1:])
			job := r.jobs[seq]
			r.expect(job != nil && (job.Unique == name || job.ID == name), "job %d holds a name that it does not have", seq)
		case rowErrors, rowProgress, rowStepsHead:
			seq := binary.BigEndian.Uint64(row.key[1:])
			isKept := kind == rowStepsHead && kept[seq]
			r.expect(r.jobs[seq] != nil || isKept, "the removed job %d has a row of kind %d", seq, kind)
			if kind == rowStepsHead {
				heads++
			}
		case rowsSteps:
			stated = value.number()
		}
	}
	r.expect(heads == stated, "%d jobs have saved steps, but the count is %d", heads, stated)
}

// selecting returns the consumer that takes a subject, or nil.
func (r *recount) selecting(subject string) (found *storedIndex) {
	for _, x := range r.indexes {
		if len(x.filters) == 0 {
			found = x
		} else if jsapi.SubjectListsOverlap(x.filters, []string{subject}) {
			return x
		}
	}
	return found
}

// checkHolders checks that each job is in one index that will deliver it, and that each key has at most one lease.
func (r *recount) checkHolders() {
	holders, leased := map[uint64]*storedIndex{}, map[jobs.Name]uint64{}
	for _, x := range r.indexes {
		for seq, j := range x.jobs {
			if j.place == "lease" && j.key != (jobs.Name{}) {
				r.expect(leased[j.key] == 0, "the jobs %d and %d run with the same key", leased[j.key], seq)
				leased[j.key] = seq
			}
			if !j.gone && r.jobs[seq] != nil {
				r.expect(holders[seq] == nil, "job %d is in two indexes", seq)
				holders[seq], r.jobs[seq].entry = x, j
			}
		}
	}
	for seq, job := range r.jobs {
		holder, taker := holders[seq], r.selecting(job.subject)
		comes := taker != nil && taker.backlog != 0 && taker.backlog <= seq
		switch {
		case holder == nil:
			r.expect(taker == nil || comes, "job %d is in no index", seq)
		case holder != taker && !holder.handsOver(seq):
			place := holder.jobs[seq].place
			r.expect(len(holder.filters) == 0 && (comes || place == "lease" || holder.jobs[seq].flags&isDead != 0),
				"job %d on %s is stranded in %s", seq, job.subject, holder.name)
		}
	}
}

func (x *storedIndex) expect(ok bool, format string, args ...any) {
	if !ok {
		x.queue.expect(false, x.name+": "+format, args...)
	}
}

func (x *storedIndex) handsOver(seq uint64) bool {
	if len(x.rows[rowHandover]) == 0 {
		return false
	}
	f := fields(x.rows[rowHandover][0].value)
	return f.number() <= seq && seq <= f.number()
}

func (x *storedIndex) rebuilding() bool { return len(x.rows[rowRebuild]) > 0 }

func (x *storedIndex) collecting() bool {
	if !x.rebuilding() {
		return false
	}
	f := fields(x.rows[rowRebuild][0].value)
	f.skip(1)
	return len(f) > 0
}

// readKept adds the jobs that a rebuild keeps outside of the index, and those that it has yet to collect.
func (x *storedIndex) readKept() {
	var blocks []fields
	known := map[uint64]bool{}
	for _, r := range x.rows[rowKept] {
		known[binary.BigEndian.Uint64(r.key)] = true
		if f := fields(r.value); len(f) > 0 {
			if j := f.job("kept"); x.queue.jobs[j.seq] != nil {
				x.expect(x.backlog <= j.seq, "the rebuild has passed the kept job %d", j.seq)
				j.key = x.queue.jobs[j.seq].Key
				x.add(j)
			}
		}
	}
	if x.collecting() {
		for _, r := range slices.Concat(x.rows[rowJob], x.rows[rowChain]) {
			blocks = append(blocks, r.value)
		}
	}
	for _, block := range blocks {
		if j := block.job("kept"); !known[j.seq] && x.queue.jobs[j.seq] != nil {
			x.jobs[j.seq] = j
		}
	}
}

func (x *storedIndex) read() {
	x.readState()
	x.readLeases()
	if !x.collecting() {
		x.readLanes(x.readJobRows())
		x.readKeys()
		x.checkBuckets()
	}
	for _, j := range x.jobs {
		if j.deliveries > 1 && !j.gone {
			x.found.redelivered++
		}
	}
	x.expect(x.rebuilding() || len(x.rows[rowKept]) == 0, "a rebuild has left kept rows")
	x.readKept()
	x.expect(x.found == x.stated, "the state row counts %+v, but the rows are %+v", x.stated, x.found)
	x.counts.Blocked, x.counts.Running = x.found.blocked, x.found.leases
	x.counts.Delayed, x.counts.Ready = x.found.delayed-x.counts.Waiting, x.found.entries-x.found.delayed
}

func (x *storedIndex) readState() {
	f := fields(x.rows[rowState][0].value)
	x.clock, x.backlog, x.purged = f.number(), f.number(), f.number()
	f.skip(1)
	x.counted = f.number()
	f.skip(1)
	x.stated = indexCounts{entries: f.number(), delayed: f.number(), blocked: f.number(), redelivered: f.number()}
	f.skip(4)
	x.stated.leases = f.number()
	f.skip(1)
	x.buckets, x.dead = f.list(), f.list()
	for class := range x.turns {
		if class == 10 && len(f) > 0 {
			x.overlap = f.number()
		}
		if len(f) > 0 {
			x.turns[class] = f.list()
		}
	}
}

func (x *storedIndex) add(j *indexedJob) {
	x.expect(x.jobs[j.seq] == nil, "job %d is indexed twice: %+v and %+v", j.seq, x.jobs[j.seq], j)
	x.jobs[j.seq] = j
	job := x.queue.jobs[j.seq]
	x.expect(job != nil || j.gone, "the index names the removed job %d (%s)", j.seq, j.place)
	x.expect(job == nil || !j.gone, "the lease of the stored job %d says that it is gone", j.seq)
	x.expect(job == nil || j.place == "dead" || j.key == job.Key, "job %d has another key", j.seq)
}

func (x *storedIndex) checkList(name string, l storedList, rows []position) {
	slices.SortFunc(rows, position.compare)
	x.expect(l.count == uint64(len(rows)) && (len(rows) == 0 || l.head == rows[0]), "the %s list is %+v for %v", name, l, rows)
	for _, gap := range l.gaps {
		hidden := slices.ContainsFunc(rows, func(p position) bool { return gap[0].compare(p) <= 0 && p.compare(gap[1]) < 0 })
		x.expect(!hidden, "the gap %v of the %s list hides one of %v", gap, name, rows)
	}
}

func (x *storedIndex) readLeases() {
	for _, r := range x.rows[rowLease] {
		f := fields(r.value)
		flags, start := f.number(), f.number()
		f.skip(1)
		j := f.job("lease")
		j.consumerSeq = binary.BigEndian.Uint64(r.key)
		j.gone = flags&1 != 0 || j.seq < x.purged
		x.expect(j.at <= start, "job %d has started %v early", j.seq, time.Duration(j.at-start))
		x.add(j)
		x.found.leases++
	}
}

// readJobRows returns the resumed jobs, each of which must have an entry.
func (x *storedIndex) readJobRows() map[uint64]*indexedJob {
	resumed, dead := map[uint64]*indexedJob{}, []position{}
	for _, r := range x.rows[rowJob] {
		f := fields(r.value)
		switch j := f.job("lane"); {
		case j.flags&isDead != 0:
			j.place, dead = "dead", append(dead, position{j.at, j.seq})
			x.add(j)
		case j.flags&isParked != 0:
			j.place = "parked"
			x.add(j)
			x.found.blocked++
		default:
			resumed[j.seq] = j
		}
	}
	x.checkList("dead", x.dead, dead)
	same := slices.EqualFunc(x.rows[rowDead], dead, func(r row, p position) bool { return positionIn(r.key) == p })
	x.expect(same, "the dead rows are not those of %v", dead)
	x.counts.Dead = uint64(len(dead))
	return resumed
}

// readEntries returns the three lists of each lane: the new jobs, the resumed ones and the packed ones.
func (x *storedIndex) readEntries(resumed map[uint64]*indexedJob) map[string][3][]position {
	lanes := map[string][3][]position{}
	add := func(lane string, list byte, p position) {
		j := resumed[p.id]
		if job := x.queue.jobs[p.id]; list == 1 {
			delete(resumed, p.id)
		} else if job != nil {
			j = &indexedJob{place: "lane", seq: p.id, priority: uint64(job.Priority), at: uint64(job.Due), tenant: job.Tenant, key: job.Key}
			if job.Due > job.Time {
				j.flags = isDelayed
			}
		}
		if j == nil {
			x.expect(false, "the index names the removed job %d (list %d)", p.id, list)
		} else {
			x.expect(j.lane() == lane && j.at == p.at, "the entry at %v does not match %+v", p, j)
			x.add(j)
		}
		lists := lanes[lane]
		lists[list] = append(lists[list], p)
		lanes[lane] = lists
		x.found.entries++
	}
	for _, r := range x.rows[rowEntry] {
		lane, list := string(r.key[:17]), r.key[17]
		if list != 2 {
			add(lane, list, positionIn(r.key))
		}
		for packed := range slices.Chunk(r.value, 9) {
			add(lane, list, position{binary.BigEndian.Uint64(packed[1:]), 64*binary.BigEndian.Uint64(r.key[18:]) + uint64(packed[0])})
		}
	}
	x.expect(len(resumed) == 0, "the resumed jobs %v have no entry", slices.Collect(maps.Keys(resumed)))
	return lanes
}

func (x *storedIndex) readLanes(resumed map[uint64]*indexedJob) {
	lanes, running := x.readEntries(resumed), map[jobs.Name]bool{}
	for _, j := range x.jobs {
		running[j.tenant] = running[j.tenant] || j.place == "lease"
	}
	turnOf, turns := map[string]position{}, [20][]position{}
	for _, r := range x.rows[rowTurn] {
		class := r.key[0]
		turnOf[string(append(r.value, class))] = positionIn(r.key)
		turns[class] = append(turns[class], positionIn(r.key))
	}
	x.expect(len(turnOf) == len(x.rows[rowTurn]), "a lane has two turns")
	for class := range turns {
		x.checkList("turn", x.turns[class], turns[class])
	}
	for _, r := range x.rows[rowLane] {
		f, lane := fields(r.value), string(r.key)
		listed, turn := f.number()&2 != 0, f.position()
		lists := [3]storedList{f.list(), f.list()}
		if len(f) > 0 {
			lists[2] = storedList{count: f.number(), head: f.position()}
		}
		for i, l := range lists {
			x.checkList([...]string{"new", "resumed", "packed"}[i], l, lanes[lane][i])
		}
		if listed {
			x.expect(turnOf[lane] == turn, "a lane has the turn %v, but its row is at %v", turn, turnOf[lane])
			delete(turnOf, lane)
		}
		x.expect(listed || running[jobs.Name(r.key)], "a lane has neither a turn nor a lease")
		delete(lanes, lane)
	}
	x.expect(len(lanes) == 0 && len(turnOf) == 0, "these entries and turns have no lane: %v, %v", lanes, turnOf)
}

func (x *storedIndex) readKeys() {
	owners := map[jobs.Name]uint64{}
	for seq, j := range x.jobs {
		if j.key != (jobs.Name{}) {
			x.expect(owners[j.key] == 0, "the jobs %d and %d own the same key", owners[j.key], seq)
			owners[j.key] = seq
		}
	}
	chains := map[jobs.Name][]byte{}
	for _, r := range x.rows[rowChain] {
		chains[jobs.Name(r.key)] = append(chains[jobs.Name(r.key)], r.value...)
	}
	for _, r := range x.rows[rowKey] {
		f, key := fields(r.value), jobs.Name(r.key)
		owner, waiting, chain := f.number(), f.number(), fields(chains[key])
		if len(f) > 0 && f.number() != 0 {
			f.skip(1)
			head, tail := f.number(), f.number()
			chain = slices.Concat(f.take(head), chain, f.take(tail))
		}
		var stated, found [10]uint64
		for f.skip(min(len(f), 1)); len(f) > 0; {
			priority := f.number()
			stated[priority] = f.number()
		}
		var seqs []uint64
		for len(chain) > 0 {
			j := chain.job("chain")
			j.key, seqs = key, append(seqs, j.seq)
			x.add(j)
			x.found.blocked++
			if j.flags&isCounted != 0 {
				found[j.priority]++
			}
		}
		x.expect(owner == owners[key], "job %d owns a key whose row names %d", owners[key], owner)
		x.expect(waiting == uint64(len(seqs)) && slices.IsSorted(seqs), "a key counts %d for the chain %v", waiting, seqs)
		x.expect(stated == found, "a key counts the priorities %v for %v", stated, found)
		delete(owners, key)
		delete(chains, key)
	}
	x.expect(len(chains) == 0, "a chain has no key row")
	for _, seq := range owners {
		awaitsRebuild := x.jobs[seq].place == "lease" && x.rebuilding() && x.backlog <= seq
		x.expect(x.jobs[seq].gone || awaitsRebuild, "the key of job %d has no row", seq)
	}
}

func (x *storedIndex) checkBuckets() {
	const second = uint64(time.Second)
	stated, found := map[uint64]uint64{}, map[uint64]uint64{}
	var rows []position
	for _, r := range x.rows[rowBucket] {
		f, p := fields(r.value), positionIn(r.key)
		stated[p.at] += f.number()
		rows = append(rows, p)
	}
	x.checkList("bucket", x.buckets, rows)
	for _, j := range x.jobs {
		if j.place != "lane" {
			continue
		}
		end := (j.at + second - 1) / second * second
		if j.flags&isDelayed != 0 && end > x.counted {
			found[end]++
			x.found.delayed++
		} else {
			x.expect(j.at <= x.clock, "job %d is not due, but counts as ready", j.seq)
		}
	}
	x.expect(maps.Equal(stated, found), "the buckets are %v for the delayed jobs %v", stated, found)
	x.counts.Waiting = found[uint64(jobs.WaitingDueTime)]
}
