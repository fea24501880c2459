package jobs

// Rescan makes the stored jobs from first to last a backlog again, because the consumer now selects more of them. Index
// skips those that it has already.
func (s *Scheduler) Rescan(first, last uint64) {
	s.backlog.next, s.backlog.overlap, s.rows.dirty = first, last, true
}

// inBacklog reports whether a job is in the part of the backlog that is still to come.
func (ix *jobIndex) inBacklog(job *Job) bool {
	return ix.backlog.next != 0 && job.Seq >= ix.backlog.next && (job.Seq > ix.backlog.overlap || !ix.contains(job))
}

// Has reports whether a job is in the index, or its lease has just finished it. It changes nothing.
func (s *Scheduler) Has(job *Job) bool {
	if s.Runs(job.Seq) || s.index.contains(job) {
		return true
	}
	_, kept := s.index.findKept(job)
	return kept
}

// Runs is Has for a job that has a lease or has just been finished. It reads no rows.
func (s *Scheduler) Runs(seq uint64) bool {
	return s.leases.bySeq[seq] != nil || s.leases.finished == seq
}

func (ix *jobIndex) contains(job *Job) bool {
	if ix.leases.bySeq[job.Seq] != nil {
		return true
	}
	if ix.rows.collecting() {
		return false
	}
	e := newEntry(job)
	ok := ix.lanes.hasNew(newLane(e.lane), &e)
	if !ok {
		_, ok = ix.rows.get(ix.rows.numberKey(kindJob, job.Seq))
	}
	if !ok {
		_, ok = ix.keys.chainedEntry(&e)
	}
	return ok
}

// Transfer moves a job that it Has to another consumer of the queue, with its attempts and its time. It leaves a job that is
// running, and except in a Handover one that is dead.
func (s *Scheduler) Transfer(job *Job, to *Scheduler, now int64) {
	old, where := s.index.locate(job)
	if where == notIndexed || where == inLease || where == inDeadList && !s.handover.Active() {
		return
	}
	if !to.Has(job) {
		to.index.adoptJob(job, old, s.index.deathOf(&old), now) // first, so that the key is held throughout
	}
	s.Remove(job, now)
}

// adoptJob adds a job with the attempts and the time of its entry in another index.
func (ix *jobIndex) adoptJob(job *Job, e entry, death DeadJob, now int64) {
	fresh := newEntry(job)
	e.lane, e.key, e.unique = fresh.lane, fresh.key, fresh.unique
	e.resumed, e.delayed = e.resumed || e.at != fresh.at, fresh.delayed
	e.parked, e.counted, e.kept, e.raised = false, false, false, 0
	ix.backlog.overlap = max(ix.backlog.overlap, job.Seq)
	ix.redelivered += bit(e.deliveries > 1, 1)
	ix.rows.forgetKept(job.Seq)
	if e.dead {
		ix.addDead(e, death)
	} else {
		ix.addEntry(e, max(now, job.Time))
	}
}

// yieldKey passes a key from a job whose lease has ended to an earlier one that joined the chain during that lease.
func (ix *jobIndex) yieldKey(key Name) {
	if ix.backlog.overlap == 0 || ix.keys.blocked == 0 {
		return
	}
	row, _ := ix.keys.keyRow(key)
	if row.waiting == 0 || row.owner > ix.backlog.overlap {
		return
	}
	first := link{block: row.head}
	if len(row.head) == 0 && row.waiting == row.inline {
		first.block = row.tail
	} else if len(row.head) == 0 {
		first.block, _ = ix.keys.seekBlock(key, 0)
	}
	if !ix.keys.nextLink(&first, &entry{}) || first.seq > row.owner {
		return
	}
	job := ix.readJob(first.seq)
	if e, where := ix.locate(&job); where == inChain {
		ix.removeJob(&job, ix.policy.clock)
		ix.adoptJob(&job, e, DeadJob{}, ix.policy.clock)
	}
}

// precedeOwner makes a job the owner of its key if the owner is a later job that is not running, and reports whether it did.
// Only a Rescan or a Transfer adds jobs out of order.
func (ix *jobIndex) precedeOwner(e *entry, row *keyRow) bool {
	if e.seq > row.owner || ix.leases.byKey[e.key] != nil {
		return false
	}
	job := ix.readJob(row.owner)
	later, where := ix.locate(&job)
	switch where {
	case inParking:
		ix.keys.blocked--
		ix.rows.delete(ix.rows.numberKey(kindJob, later.seq))
	case inLane:
		ix.lanes.updateTurn(ix.lanes.removeEntry(&later))
	default:
		ix.rows.reportCorrupt("key")
		return false
	}
	row.owner, row.floor, e.resumed = e.seq, ix.keys.floorOf(e), true // only a resumed job inherits a priority
	later.parked, later.lane.priority, later.raised = false, job.Priority, 0
	ix.keys.appendToChain(&later, row)
	return true
}
