package jobs

import (
	"bytes"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/writeback"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A Rebuild replaces an inconsistent index, in bounded steps. The consumer delivers nothing meanwhile, but its leases
// continue, and the owner may call every method of the Scheduler. It needs feature level 13.
//
// Most of an index follows from the stored jobs. The rest is the entries of the jobs that have run, moved or died, which
// are in the job rows and the chains. A Rebuild therefore has two phases:
//
//  1. Collect copies those entries to kept rows, and then deletes the old index. The old rows do not change in this
//     phase: a job that changes gets its kept row at once, and one that leaves gets an empty one.
//  2. The stored jobs are a backlog, and Index restores each from its kept row, if it has one.
type Rebuild struct {
	sched  *Scheduler
	active bool
	next   []byte // the key at which Collect continues, or nil in the second phase
	// notBefore is when the first phase may end.
	notBefore int64
	// lostRows is set if Load could not read the index, which may then lack leases.
	lostRows, lostJournal bool
}

const (
	// collectStep bounds the rows and jobs that one call of Collect reads.
	collectStep = 1024
	// lostDeliveries exceeds the consumer sequences that lost rows can have recorded.
	lostDeliveries = 1 << 32
)

// Rebuild returns the Rebuild of the Scheduler, which need not be Active.
func (s *Scheduler) Rebuild() *Rebuild { return &s.rebuild }

// Active reports whether the index is being rebuilt.
func (r *Rebuild) Active() bool { return r.active }

// Collecting reports whether the Rebuild is in its first phase.
func (r *Rebuild) Collecting() bool { return r.next != nil }

// NotBefore returns the time from which the owner may call Collect.
func (r *Rebuild) NotBefore() int64 { return r.notBefore }

// Begin starts the Rebuild, or starts it again, and clears Scheduler.Err.
func (r *Rebuild) Begin(notBefore, now int64) {
	s := r.sched
	s.advance(now)
	if r.lostJournal {
		writeback.Discard(s.store)
	}
	for _, l := range s.leases {
		s.overlap, s.deliveredConsumer = max(s.overlap, l.seq), max(s.deliveredConsumer, l.consumerSeq)
	}
	r.notBefore = notBefore
	if r.lostRows {
		r.awaitLostLease()
		s.deliveredConsumer += lostDeliveries
	}
	s.rows.DeleteRange([]byte{kindEntry}, []byte{kindTurn + 1})
	s.rows.DeleteRange([]byte{kindBucket}, []byte{kindBucket + 1})
	s.clearCounts()
	for _, l := range s.leases {
		s.redelivered += bit(!l.gone && l.deliveries > 1, 1)
	}
	s.err, s.backlog, s.review = nil, 1, 0
	r.active, r.next, r.lostRows, r.lostJournal = true, []byte{kindLease}, false, false
	r.save()
}

// awaitLostLease gives the worker of a lease that is no longer known the time to notice that, and to stop its job.
func (r *Rebuild) awaitLostLease() {
	r.notBefore = max(r.notBefore, jsapi.After(r.sched.clock, int64(r.sched.cfg.AckWait)))
}

func (r *Rebuild) save() {
	r.sched.rows.Put([]byte{kindRebuild}, append(appendUints(nil, uint64(r.notBefore)), r.next...))
	r.sched.dirty = true
}

func (r *Rebuild) load() {
	if value, ok := r.sched.rows.Get([]byte{kindRebuild}); ok {
		d := decoder{rest: value}
		r.active, r.notBefore = true, d.time()
		if len(d.rest) > 0 {
			r.next = bytes.Clone(d.rest)
		}
	}
}

// Collect takes one step of the first phase, and stops early once full returns true. last is the stream's last sequence.
func (r *Rebuild) Collect(last uint64, full func() bool, now int64) {
	s := r.sched
	s.advance(now)
	defer r.save()
	kinds := []byte{kindLease, kindJob, kindKey, kindChain, kindPace}
	rows := s.newSeeker(r.next[0])
	for read := 0; read < collectStep && r.notBefore <= s.clock && (read == 0 || !full()); {
		key, value, found := rows.seek(r.next)
		following := slices.Index(kinds, rows.kind) + 1
		switch {
		case found:
			key = bytes.Clone(key)
			read += 1 + r.collectRow(key, bytes.Clone(value))
			r.next = slices.Concat(key, []byte{0})
		case key != nil: // the seeker has passed many deleted rows
			r.next = bytes.Clone(key)
			return
		case following < len(kinds):
			r.next, rows = []byte{kinds[following]}, s.newSeeker(kinds[following])
		default:
			s.rows.DeleteRange([]byte{kindJob}, []byte{kindDead + 1})
			r.next, s.overlap = nil, max(s.overlap, last)
			return
		}
	}
}

// collectRow handles one row of the old index, and returns the number of its jobs.
func (r *Rebuild) collectRow(key, value []byte) (jobs int) {
	s, d := r.sched, decoder{rest: value}
	switch key[0] {
	case kindLease:
		r.checkLease(key, value)
	case kindPace:
		d.pos()
		if d.bad || len(d.rest) > 0 {
			s.rows.Delete(key)
		}
	case kindKey:
		row := d.keyRow()
		return r.collectBlock(slices.Concat(row.head, row.tail))
	default: // a job row is a block of one job
		return r.collectBlock(value)
	}
	return 0
}

// checkLease deletes a lease row that Load did not take, and marks a lease whose job has left the stream.
func (r *Rebuild) checkLease(key, value []byte) {
	s, d := r.sched, decoder{rest: value}
	d.number()
	d.pos()
	switch l := s.leases[d.entry().seq]; {
	case l == nil || !bytes.Equal(key, s.numberKey(kindLease, l.consumerSeq)):
		s.rows.Delete(key)
		r.awaitLostLease()
	case s.readJob(l.seq).Seq == 0:
		s.orphan(l)
	default:
		s.putLease(l) // the row may be one that cannot be decoded
	}
}

func (r *Rebuild) collectBlock(block []byte) (jobs int) {
	s := r.sched
	for l := (link{block: block}); s.nextLink(&l, &entry{}); jobs++ {
		if _, kept := r.keptRow(l.seq); !kept && s.leases[l.seq] == nil {
			l.kept = true
			r.keep(l.entry, s.deathOf(&l.entry))
		}
	}
	return jobs
}

// keptRow returns the kept row of a job. It is empty if the job has left the consumer.
func (r *Rebuild) keptRow(seq uint64) (value []byte, ok bool) {
	if !r.active {
		return nil, false
	}
	return r.sched.rows.Get(r.sched.numberKey(kindKept, seq))
}

// takes reports whether a job that would enter the index goes to its kept row instead.
func (r *Rebuild) takes(e *entry) bool { return e.kept || r.Collecting() }

// keep stores the kept row of a job. death counts only for a dead one.
func (r *Rebuild) keep(e entry, death DeadJob) {
	s := r.sched
	if !e.kept {
		s.uncountRedelivered(&e)
	}
	value := e.append(s.valueBuf[:0])
	if e.dead {
		value = death.append(value)
	}
	s.rows.PutThrough(s.numberKey(kindKept, e.seq), value)
	s.dirty = true
}

// forget follows the removal of a job from the consumer, or its return to the index.
func (r *Rebuild) forget(seq uint64) {
	s := r.sched
	if r.Collecting() {
		s.rows.PutThrough(s.numberKey(kindKept, seq), nil)
		s.dirty = true
	} else if _, ok := r.keptRow(seq); ok {
		s.rows.Delete(s.numberKey(kindKept, seq))
		s.dirty = true
	}
}

// entryOf returns the entry of a job that is not indexed, from its kept row or from a job row that is not collected yet.
func (r *Rebuild) entryOf(seq uint64) (e entry, ok bool) {
	value, ok := r.keptRow(seq)
	if !ok && r.Collecting() {
		value, _ = r.sched.rows.Get(r.sched.numberKey(kindJob, seq))
	}
	d := decoder{rest: value}
	if e = d.entry(); d.bad {
		return entry{}, false
	}
	e.kept, e.parked = true, false
	return e, true
}

// find is entryOf that also searches the chains which are not collected yet.
func (r *Rebuild) find(job *Job) (entry, bool) {
	if e, ok := r.entryOf(job.Seq); ok || !r.Collecting() || job.Key == (Name{}) {
		return e, ok
	}
	if _, left := r.keptRow(job.Seq); left {
		return entry{}, false
	}
	e := newEntry(job)
	row, _ := r.sched.keyRow(job.Key)
	p, ok := r.sched.findChained(&row, &e)
	p.kept = true
	return p.entry, ok
}

// Restore indexes a job of the backlog as it was before the Rebuild, and reports whether anything was known of it.
// Otherwise the owner calls Index.
func (r *Rebuild) Restore(job *Job, now int64) bool {
	s := r.sched
	if !r.active {
		return false
	}
	if l := s.leases[job.Seq]; l != nil {
		r.restoreKey(l)
		return true
	}
	if _, kept := r.entryOf(job.Seq); !kept || !s.unindexed(job) {
		return false
	}
	old, _ := s.locate(job)
	s.backlog = job.Seq + 1
	s.adopt(job, old, s.deathOf(&old), now)
	return true
}

// restoreKey stores the row of the key that a lease holds, before its job can wait again.
func (r *Rebuild) restoreKey(l *lease) {
	if s := r.sched; r.active && !r.Collecting() && !l.gone && l.key != (Name{}) {
		row, _ := s.keyRow(l.key)
		s.putKeyRow(l.key, &row)
		s.dirty = true
	}
}

func (r *Rebuild) dropKept() { r.sched.rows.DeleteRange([]byte{kindKept}, []byte{kindKept + 1}) }

// end follows the end of the backlog. The kept rows that remain name jobs which are not stored.
func (r *Rebuild) end() {
	r.dropKept()
	r.sched.rows.Delete([]byte{kindRebuild})
	r.active, r.notBefore = false, 0
	r.sched.startReview() // Begin may have interrupted one
}
