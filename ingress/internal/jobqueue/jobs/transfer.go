package jobs

// Rescan makes the stored jobs from first to last a backlog again, because the consumer now selects more of them. Index
// skips those that it has already.
func (s *Scheduler) Rescan(first, last uint64) { s.backlog, s.overlap, s.dirty = first, last, true }

// unindexed reports whether a job is in the part of the backlog that is still to come.
func (s *Scheduler) unindexed(job *Job) bool {
	return s.backlog != 0 && job.Seq >= s.backlog && (job.Seq > s.overlap || !s.has(job))
}

// Has reports whether a job is in the index, or its lease has just finished it. It changes nothing.
func (s *Scheduler) Has(job *Job) bool {
	if s.Runs(job.Seq) || s.has(job) {
		return true
	}
	_, kept := s.rebuild.find(job)
	return kept
}

// Runs is Has for a job that has a lease or has just been finished. It reads no rows.
func (s *Scheduler) Runs(seq uint64) bool { return s.leases[seq] != nil || s.finished == seq }

func (s *Scheduler) has(job *Job) bool {
	if s.leases[job.Seq] != nil {
		return true
	}
	if s.rebuild.Collecting() {
		return false
	}
	e := newEntry(job)
	ok := s.hasNew(newLane(e.lane), &e)
	if !ok {
		_, ok = s.rows.Get(s.numberKey(kindJob, job.Seq))
	}
	if !ok {
		_, ok = s.chained(&e)
	}
	return ok
}

// Transfer moves a job that it Has to another consumer of the queue, with its attempts and its time. It leaves a job that is
// running, and except in a Handover one that is dead.
func (s *Scheduler) Transfer(job *Job, to *Scheduler, now int64) {
	old, where := s.locate(job)
	if where == notIndexed || where == inLease || where == inDeadList && !s.handover.Active() {
		return
	}
	if !to.Has(job) {
		to.adopt(job, old, s.deathOf(&old), now) // first, so that the key is held throughout
	}
	s.Remove(job, now)
}

// adopt adds a job with the attempts and the time of its entry in another index.
func (s *Scheduler) adopt(job *Job, e entry, death DeadJob, now int64) {
	fresh := newEntry(job)
	e.lane, e.key, e.unique = fresh.lane, fresh.key, fresh.unique
	e.resumed, e.delayed = e.resumed || e.at != fresh.at, fresh.delayed
	e.parked, e.counted, e.kept, e.raised = false, false, false, 0
	s.overlap = max(s.overlap, job.Seq)
	s.redelivered += bit(e.deliveries > 1, 1)
	s.rebuild.forget(job.Seq)
	if e.dead {
		s.bury(e, death)
	} else {
		s.add(e, max(now, job.Time))
	}
}

// yieldKey passes a key from a job whose lease has ended to an earlier one that joined the chain during that lease.
func (s *Scheduler) yieldKey(key Name) {
	if s.overlap == 0 || s.blocked == 0 {
		return
	}
	row, _ := s.keyRow(key)
	if row.waiting == 0 || row.owner > s.overlap {
		return
	}
	first := link{block: row.head}
	if len(row.head) == 0 && row.waiting == row.inline {
		first.block = row.tail
	} else if len(row.head) == 0 {
		first.block, _ = s.seekBlock(key, 0)
	}
	if !s.nextLink(&first, &entry{}) || first.seq > row.owner {
		return
	}
	job := s.readJob(first.seq)
	if e, where := s.locate(&job); where == inChain {
		s.Remove(&job, s.clock)
		s.adopt(&job, e, DeadJob{}, s.clock)
	}
}

// precedeOwner makes a job the owner of its key if the owner is a later job that is not running, and reports whether it did.
// Only a Rescan or a Transfer adds jobs out of order.
func (s *Scheduler) precedeOwner(e *entry, row *keyRow) bool {
	if e.seq > row.owner || s.heldKeys[e.key] != nil {
		return false
	}
	job := s.readJob(row.owner)
	later, where := s.locate(&job)
	switch where {
	case inParking:
		s.blocked--
		s.rows.Delete(s.numberKey(kindJob, later.seq))
	case inLane:
		s.place(s.dequeue(&later))
	default:
		s.corrupt("key")
		return false
	}
	row.owner, row.floor, e.resumed = e.seq, s.floorOf(e), true // only a resumed job inherits a priority
	later.parked, later.lane.priority, later.raised = false, job.Priority, 0
	s.chain(&later, row)
	return true
}
