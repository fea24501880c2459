package jobs

import "time"

// Add indexes a job that was just stored. While the backlog is being indexed it does nothing, because the job is then
// part of the backlog.
func (s *Scheduler) Add(job *Job, now int64) {
	if s.backlog == 0 {
		s.add(newEntry(job), max(now, job.Time))
	}
}

// Backlog returns the sequence from which the owner passes the consumer's stored jobs to Index, or false if all are
// indexed.
func (s *Scheduler) Backlog() (from uint64, ok bool) { return s.backlog, s.backlog != 0 }

// Index indexes the next job of the backlog. Jobs must come in the order of their sequences. It returns false for a job
// that is indexed already.
func (s *Scheduler) Index(job *Job, now int64) bool {
	if !s.unindexed(job) {
		return false
	}
	s.backlog = job.Seq + 1
	s.rebuild.forget(job.Seq)
	if _, taken := s.unique.Holder(job.Unique); !taken { // it was dead under an earlier consumer
		s.unique.Claim(job.Unique, job.Seq)
	}
	s.add(newEntry(job), max(now, job.Time))
	return true
}

// Indexed ends a step of indexing that covered the sequences below next. last is the stream's last planned sequence.
func (s *Scheduler) Indexed(next, last uint64) {
	if s.backlog == 0 {
		return
	}
	if s.backlog, s.dirty = max(s.backlog, next), true; s.backlog > last {
		s.backlog = 0
	}
	if s.backlog == 0 && s.rebuild.active {
		s.rebuild.end()
	}
}

func (s *Scheduler) add(e entry, now int64) {
	s.advance(now)
	s.dirty = true
	switch {
	case s.rebuild.Collecting():
		s.rebuild.keep(e, DeadJob{})
	case !s.acquireKey(&e):
	case s.heldElsewhere(&e):
		s.park(e)
	case e.resumed, e.seq <= s.overlap && s.inherited(&e) != e.lane.priority:
		s.resume(e, e.at)
	default:
		s.enqueue(&e)
	}
}

// Remove takes a job out of the index, in whatever state it is. The owner calls it for every job of this consumer that
// leaves the stream. A lease on the job continues and keeps its key. A job that is not indexed is ignored.
func (s *Scheduler) Remove(job *Job, now int64) {
	if job.Seq == s.finished {
		return
	}
	if s.unindexed(job) {
		s.rebuild.forget(job.Seq)
		return
	}
	s.advance(now)
	if l := s.leases[job.Seq]; l != nil {
		s.orphan(l)
		return
	}
	e, ok := s.jobRow(job.Seq)
	if !ok {
		if e = newEntry(job); s.unchain(&e) {
			return
		}
		l := s.lane(e.lane)
		ok = l.startsWith(&e) || s.hasNew(l, &e)
	}
	if ok {
		s.discard(&e)
	}
}

// hasNew reports whether a job is among the new ones of a lane. It needs only the lane's prefixes.
func (s *Scheduler) hasNew(l *lane, e *entry) bool {
	if !e.delayed {
		if pack, _ := s.findPacked(&l.packed, e.seq); pack != nil {
			return true
		}
	}
	_, ok := s.get(&l.fresh, e.pos())
	return ok
}

// discard removes a job that is in a lane, parked or dead.
func (s *Scheduler) discard(e *entry) {
	if e.kept {
		s.rebuild.forget(e.seq)
		return
	}
	s.dirty = true
	s.uncountRedelivered(e)
	if e.dead {
		s.remove(&s.dead, e.pos())
		s.rows.Delete(s.numberKey(kindJob, e.seq))
		return
	}
	if e.parked {
		s.blocked--
		s.rows.Delete(s.numberKey(kindJob, e.seq))
	} else {
		s.place(s.dequeue(e))
	}
	s.releaseKey(e)
}

func (s *Scheduler) uncountRedelivered(e *entry) {
	if e.deliveries > 1 {
		s.redelivered--
	}
}

// Purge forgets all jobs, with a constant number of row operations. next is the sequence of the stream's next message.
// Leases continue and keep their keys. The owner purges the unique names.
func (s *Scheduler) Purge(next uint64) {
	s.rows.DeleteRange([]byte{kindJob}, []byte{kindDead + 1})
	if s.purged = next; s.rebuild.active {
		s.rebuild.dropKept()
	} else {
		s.backlog = 0
	}
	s.clearCounts()
	for _, l := range s.leases {
		l.gone = true
	}
}

// clearCounts empties the lists and the lanes in memory.
func (s *Scheduler) clearCounts() {
	s.dirty = true
	s.entries, s.delayed, s.blocked, s.redelivered = 0, 0, 0, 0
	s.census = newCensus(s)
	s.buckets.clear()
	s.dead.clear()
	for p := range s.turns {
		s.turns[p].clear()
	}
	for _, l := range s.lanes {
		l.fresh.clear()
		l.packed.clear()
		l.resumed.clear()
		l.turn, l.resumedNext, l.listed, l.stored = pos{}, false, false, false
		s.rank(l)
	}
}

// A new job that waits behind longList others, or for longDelay, would outlast the journal. Its row is not buffered.
const (
	longList  = 1 << 14
	longDelay = int64(5 * time.Second)
)

// enqueue puts a job into its lane.
func (s *Scheduler) enqueue(e *entry) {
	if s.rebuild.takes(e) {
		s.rebuild.keep(*e, DeadJob{})
		return
	}
	l := s.lane(e.lane)
	switch to := l.listOf(e); {
	case s.pack(&l.packed, e):
	case !e.resumed && (to.count >= longList || e.at-s.clock > longDelay):
		s.rows.PutThrough(to.key(s.keyBuf[:0], e.pos()), nil)
		s.inserted(to, e.pos())
	default:
		s.insert(to, e.pos(), nil)
	}
	if e.resumed {
		s.putJobRow(e)
	}
	s.entries++
	s.countDelayed(e)
	s.place(l)
}

// resume puts a job into the resumed list of its lane, at the later of due and now.
func (s *Scheduler) resume(e entry, due int64) {
	e.resumed, e.delayed, e.at = true, due > s.clock, max(due, s.clock)
	s.inherit(&e)
	s.enqueue(&e)
}

// dequeue takes a job out of its lane. The caller places that lane.
func (s *Scheduler) dequeue(e *entry) *lane {
	l := s.lane(e.lane)
	if e.kept {
		return l
	}
	if !s.unpack(&l.packed, e) {
		s.remove(l.listOf(e), e.pos())
	}
	if e.resumed {
		s.rows.Delete(s.numberKey(kindJob, e.seq))
	}
	s.entries--
	s.uncountDelayed(e)
	return l
}

// bucketOf returns the bucket that counts an entry as delayed, if there is one. A bucket's time is the end of its second.
func (s *Scheduler) bucketOf(e *entry) (pos, bool) {
	const second = int64(time.Second)
	end := (min(e.at, Never-2*second) + second - 1) / second * second
	return pos{at: end}, e.delayed && end > s.counted
}

func (s *Scheduler) bucketSize(p pos) uint64 {
	value, ok := s.get(&s.buckets, p)
	if !ok {
		return 0
	}
	d := decoder{rest: value}
	n := d.number()
	s.decoded(&d, "bucket")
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

// countDelayed adds an entry to the bucket of its second, or to one of its own, which needs no read.
func (s *Scheduler) countDelayed(e *entry) {
	p, ok := s.bucketOf(e)
	if !ok {
		return
	}
	s.delayed++
	cold := s.buckets.count >= manyBuckets && p.at-s.clock > farAhead && p.at < Waiting
	if cold && s.recent.add(p.at) && s.owner.Level12() {
		p.id = e.seq
		s.rows.PutThrough(s.buckets.key(s.keyBuf[:0], p), appendUints(s.valueBuf[:0], 1))
		s.inserted(&s.buckets, p)
		return
	}
	old := s.bucketSize(p)
	if s.putBucket(p, old+1); old == 0 {
		s.inserted(&s.buckets, p)
	}
}

func (s *Scheduler) uncountDelayed(e *entry) {
	p, ok := s.bucketOf(e)
	if !ok {
		return
	}
	if own := (pos{p.at, e.seq}); p.at < Waiting && s.bucketSize(own) > 0 {
		p = own
	}
	switch old := s.bucketSize(p); {
	case old == 0 && p.at <= s.clock: // countDue has stopped among the buckets of this second
		return
	case old == 0:
		s.corrupt("bucket")
	case old == 1:
		s.remove(&s.buckets, p)
	default:
		s.putBucket(p, old-1)
	}
	s.delayed--
}

func (s *Scheduler) putBucket(p pos, size uint64) {
	s.rows.Put(s.buckets.key(s.keyBuf[:0], p), appendUints(s.valueBuf[:0], size))
}

// countDue counts the jobs of the buckets that have passed as ready.
func (s *Scheduler) countDue() {
	for n := 0; n < MaxStep && s.buckets.due() <= s.clock; n++ {
		s.delayed -= s.bucketSize(s.buckets.head)
		s.remove(&s.buckets, s.buckets.head)
		s.dirty = true
	}
	s.advance(s.clock)
}
