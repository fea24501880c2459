package jobs

import "time"

// jobIndex moves jobs between the places where they can wait: a lane, the chain of a key, parked, and the dead list. It
// keeps the parts that store these places consistent with each other.
type jobIndex struct {
	policy  *policy
	rows    *rowStore
	backlog *backlog
	rates   *rateLimiter
	delays  *delayCounts
	lanes   *laneSet
	leases  *leaseTable
	keys    *keyTable

	unique  Unique
	readJob func(seq uint64) Job // Env.Job

	dead        list   // the dead jobs, by time of death
	redelivered uint64 // the stored jobs that were delivered more than once
}

// backlog is the range of stored jobs that the consumer has yet to index.
type backlog struct {
	next uint64 // the next sequence to index, or 0 if all jobs are indexed
	// Jobs up to overlap may have been indexed out of order, by a Rescan, a Transfer or a Rebuild. Such a job can be in the
	// index although its sequence is not below next.
	overlap uint64
}

// Add indexes a job that was just stored. While the backlog is being indexed it does nothing, because the job is then
// part of the backlog.
func (s *Scheduler) Add(job *Job, now int64) {
	if s.backlog.next == 0 {
		s.index.addEntry(newEntry(job), max(now, job.Time))
	}
}

// Backlog returns the sequence from which the owner passes the consumer's stored jobs to Index, or false if all are
// indexed.
func (s *Scheduler) Backlog() (from uint64, ok bool) { return s.backlog.next, s.backlog.next != 0 }

// Index indexes the next job of the backlog. Jobs must come in the order of their sequences. It returns false for a job
// that is indexed already.
func (s *Scheduler) Index(job *Job, now int64) bool {
	if !s.index.inBacklog(job) {
		return false
	}
	s.backlog.next = job.Seq + 1
	s.rows.forgetKept(job.Seq)
	if _, taken := s.index.unique.Holder(job.Unique); !taken { // it was dead under an earlier consumer
		s.index.unique.Claim(job.Unique, job.Seq)
	}
	s.index.addEntry(newEntry(job), max(now, job.Time))
	return true
}

// Indexed ends a step of indexing that covered the sequences below next. last is the stream's last planned sequence.
func (s *Scheduler) Indexed(next, last uint64) {
	if s.backlog.next == 0 {
		return
	}
	if s.backlog.next, s.rows.dirty = max(s.backlog.next, next), true; s.backlog.next > last {
		s.backlog.next = 0
	}
	if s.backlog.next == 0 && s.rows.rebuilding() {
		s.rebuild.end()
	}
}

func (ix *jobIndex) addEntry(e entry, now int64) {
	ix.advanceClock(now)
	ix.rows.dirty = true
	switch {
	case ix.rows.collecting():
		ix.putKept(e, DeadJob{})
	case !ix.acquireKey(&e):
	case ix.keys.heldElsewhere(&e):
		ix.keys.park(e)
	case e.resumed, e.seq <= ix.backlog.overlap && ix.keys.inheritedPriority(&e) != e.lane.priority:
		ix.resume(e, e.at)
	default:
		ix.enqueue(&e)
	}
}

// Remove takes a job out of the index, in whatever state it is. The owner calls it for every job of this consumer that
// leaves the stream. A lease on the job continues and keeps its key. A job that is not indexed is ignored.
func (s *Scheduler) Remove(job *Job, now int64) { s.index.removeJob(job, now) }

// removeJob implements Scheduler.Remove.
func (ix *jobIndex) removeJob(job *Job, now int64) {
	if job.Seq == ix.leases.finished {
		return
	}
	if ix.inBacklog(job) {
		ix.rows.forgetKept(job.Seq)
		return
	}
	ix.advanceClock(now)
	if l := ix.leases.bySeq[job.Seq]; l != nil {
		ix.orphanLease(l)
		return
	}
	e, ok := ix.rows.jobRow(job.Seq)
	if !ok {
		if e = newEntry(job); ix.removeChained(&e) {
			return
		}
		l := ix.lanes.open(e.lane)
		ok = l.startsWith(&e) || ix.lanes.hasNew(l, &e)
	}
	if ok {
		ix.discardEntry(&e)
	}
}

// hasNew reports whether a job is among the new ones of a lane. It needs only the lane's prefixes.
func (ls *laneSet) hasNew(l *lane, e *entry) bool {
	if !e.delayed {
		if pack, _ := ls.rows.findPacked(&l.packed, e.seq); pack != nil {
			return true
		}
	}
	_, ok := ls.rows.getFromList(&l.fresh, e.pos())
	return ok
}

// discardEntry removes a job that is in a lane, parked or dead.
func (ix *jobIndex) discardEntry(e *entry) {
	if e.kept {
		ix.rows.forgetKept(e.seq)
		return
	}
	ix.rows.dirty = true
	ix.uncountRedelivered(e)
	if e.dead {
		ix.rows.removeFromList(&ix.dead, e.pos())
		ix.rows.delete(ix.rows.numberKey(kindJob, e.seq))
		return
	}
	if e.parked {
		ix.keys.blocked--
		ix.rows.delete(ix.rows.numberKey(kindJob, e.seq))
	} else {
		ix.lanes.updateTurn(ix.lanes.removeEntry(e))
	}
	ix.releaseKey(e)
}

func (ix *jobIndex) uncountRedelivered(e *entry) {
	if e.deliveries > 1 {
		ix.redelivered--
	}
}

// Purge forgets all jobs, with a constant number of row operations. next is the sequence of the stream's next message.
// Leases continue and keep their keys. The owner purges the unique names.
func (s *Scheduler) Purge(next uint64) {
	s.rows.deleteRange([]byte{kindJob}, []byte{kindDead + 1})
	if s.leases.purgedBelow = next; s.rows.rebuilding() {
		s.rows.deleteKeptRows()
	} else {
		s.backlog.next = 0
	}
	s.index.clearCounts()
	for _, l := range s.leases.bySeq {
		l.gone = true
	}
}

// clearCounts empties the lists and the lanes in memory.
func (ix *jobIndex) clearCounts() {
	ix.rows.dirty = true
	ix.keys.blocked, ix.redelivered = 0, 0
	ix.dead.clear()
	ix.delays.clear()
	ix.lanes.clear()
}

func (dc *delayCounts) clear() {
	dc.jobs = 0
	dc.buckets.clear()
}

// clear empties the lanes in memory, after their rows were deleted.
func (ls *laneSet) clear() {
	ls.entries = 0
	ls.resetCensus()
	for p := range ls.turns {
		ls.turns[p].clear()
	}
	for _, l := range ls.byID {
		l.fresh.clear()
		l.packed.clear()
		l.resumed.clear()
		l.turn, l.resumedNext, l.listed, l.stored = pos{}, false, false, false
		ls.updateHeap(l)
	}
}

// A new job that waits behind longList others, or for longDelay, would outlast the journal. Its row is not buffered.
const (
	longList  = 1 << 14
	longDelay = int64(5 * time.Second)
)

// enqueue puts a job into its lane.
func (ix *jobIndex) enqueue(e *entry) {
	if ix.rows.divertsToKept(e) {
		ix.putKept(*e, DeadJob{})
		return
	}
	ix.lanes.addEntry(e)
}

// addEntry adds a job to its lane, and updates the turn of that lane.
func (ls *laneSet) addEntry(e *entry) {
	l := ls.open(e.lane)
	switch to := l.listOf(e); {
	case l.packed.accepts(e) && ls.policy.owner.Level11():
		ls.rows.addToPack(&l.packed, e)
	case !e.resumed && (to.count >= longList || e.at-ls.policy.clock > longDelay):
		ls.rows.putThrough(to.key(ls.rows.keyBuf[:0], e.pos()), nil)
		to.noteInserted(e.pos(), ls.policy.clock)
	default:
		ls.rows.insertInList(to, e.pos(), nil, ls.policy.clock)
	}
	if e.resumed {
		ls.rows.putJobRow(e)
	}
	ls.entries++
	ls.delays.addEntry(e)
	ls.updateTurn(l)
}

// resume puts a job into the resumed list of its lane, at the later of due and now.
func (ix *jobIndex) resume(e entry, due int64) {
	e.resumed, e.delayed, e.at = true, due > ix.policy.clock, max(due, ix.policy.clock)
	ix.inheritPriority(&e)
	ix.enqueue(&e)
}

// removeEntry takes a job out of its lane. The caller places that lane.
func (ls *laneSet) removeEntry(e *entry) *lane {
	l := ls.open(e.lane)
	if e.kept {
		return l
	}
	if !ls.rows.removeFromPack(&l.packed, e) {
		ls.rows.removeFromList(l.listOf(e), e.pos())
	}
	if e.resumed {
		ls.rows.delete(ls.rows.numberKey(kindJob, e.seq))
	}
	ls.entries--
	ls.delays.removeEntry(e)
	return l
}

// delayCounts counts the entries in lanes that are not due yet. It only serves reports: no delivery depends on it.
//
// A bucket is a row with the number of delayed entries that fall due in one second. Once that second has passed, Tick
// subtracts the whole bucket, so it never has to visit the entries.
type delayCounts struct {
	policy *policy
	rows   *rowStore

	jobs         uint64 // the sum of all buckets
	buckets      list
	countedUntil int64 // the entries of the buckets up to this time count as ready
	recent       recentSeconds
}

// bucketOf returns the bucket that counts an entry as delayed, if there is one. A bucket's time is the end of its second.
func (dc *delayCounts) bucketOf(e *entry) (pos, bool) {
	const second = int64(time.Second)
	end := (min(e.at, Never-2*second) + second - 1) / second * second
	return pos{at: end}, e.delayed && end > dc.countedUntil
}

func (dc *delayCounts) bucketSize(p pos) uint64 {
	value, ok := dc.rows.getFromList(&dc.buckets, p)
	if !ok {
		return 0
	}
	d := decoder{rest: value}
	n := d.number()
	dc.rows.checkDecoded(&d, "bucket")
	return n
}

// Beyond manyBuckets, reading a bucket that is more than farAhead would miss the caches.
const (
	manyBuckets = 8192
	farAhead    = int64(time.Hour)
)

// recentSeconds remembers some of the latest times of buckets.
type recentSeconds [17]int64

// add reports whether the time is new.
func (r *recentSeconds) add(at int64) bool {
	slot := &r[at%int64(len(r))]
	was := *slot
	*slot = at
	return was != at
}

// addEntry adds an entry to the bucket of its second, or to one of its own, which needs no read.
func (dc *delayCounts) addEntry(e *entry) {
	p, ok := dc.bucketOf(e)
	if !ok {
		return
	}
	dc.jobs++
	cold := dc.buckets.count >= manyBuckets && p.at-dc.policy.clock > farAhead && p.at < Waiting
	if cold && dc.recent.add(p.at) && dc.policy.owner.Level12() {
		p.id = e.seq
		dc.rows.putThrough(dc.buckets.key(dc.rows.keyBuf[:0], p), appendUints(dc.rows.valueBuf[:0], 1))
		dc.buckets.noteInserted(p, dc.policy.clock)
		return
	}
	old := dc.bucketSize(p)
	if dc.putBucket(p, old+1); old == 0 {
		dc.buckets.noteInserted(p, dc.policy.clock)
	}
}

func (dc *delayCounts) removeEntry(e *entry) {
	p, ok := dc.bucketOf(e)
	if !ok {
		return
	}
	if own := (pos{p.at, e.seq}); p.at < Waiting && dc.bucketSize(own) > 0 {
		p = own
	}
	switch old := dc.bucketSize(p); {
	case old == 0 && p.at <= dc.policy.clock: // countDue has stopped among the buckets of this second
		return
	case old == 0:
		dc.rows.reportCorrupt("bucket")
	case old == 1:
		dc.rows.removeFromList(&dc.buckets, p)
	default:
		dc.putBucket(p, old-1)
	}
	dc.jobs--
}

func (dc *delayCounts) putBucket(p pos, size uint64) {
	dc.rows.put(dc.buckets.key(dc.rows.keyBuf[:0], p), appendUints(dc.rows.valueBuf[:0], size))
}

// removeDueBuckets counts the jobs of the buckets that have passed as ready.
func (dc *delayCounts) removeDueBuckets() {
	for n := 0; n < MaxStep && dc.buckets.due() <= dc.policy.clock; n++ {
		dc.jobs -= dc.bucketSize(dc.buckets.head)
		dc.rows.removeFromList(&dc.buckets, dc.buckets.head)
		dc.rows.dirty = true
	}
}
