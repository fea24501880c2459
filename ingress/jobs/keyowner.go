package jobs

import "github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"

// acquireKey makes a job the owner of its key, and reports whether the job may enter its lane. If another job owns the key,
// it adds the job to the key's chain instead. A job without a key may always enter.
func (ix *jobIndex) acquireKey(e *entry) bool {
	if !e.hasKey() {
		return true
	}
	row, held := ix.keys.keyRow(e.key)
	if !held {
		ix.keys.putKeyRow(e.key, &keyRow{ownerSeq: e.seq, chainPriorities: chainPriorities{floor: ix.keys.floorOf(e)}})
		return true
	}
	if ix.precedeOwner(e, &row) {
		return true
	}
	if !e.delayed && !e.resumed && row.usesBlocks() {
		e.at = 0 // 0 takes fewer bytes, and locate restores the time from the message
	}
	if ix.keys.appendToChain(e, &row) {
		ix.rerankKeyOwner(row.ownerSeq)
	}
	return false
}

// precedeOwner makes a job the owner of its key if the current owner is a later job that is not running, and reports
// whether it did. The later job moves to the chain. Only a Rescan or a Transfer adds jobs out of order.
func (ix *jobIndex) precedeOwner(e *entry, row *keyRow) bool {
	if e.seq > row.ownerSeq || ix.leases.byKey[e.key] != nil {
		return false
	}
	job := ix.readJob(row.ownerSeq)
	later, where := ix.locate(&job)
	switch where {
	case inParking:
		ix.keys.uncountBlocked(&later)
		ix.rows.deleteJobRow(later.seq)
	case inLane:
		ix.lanes.updateTurn(ix.lanes.removeEntry(&later))
	default:
		ix.rows.reportCorrupt("key")
		return false
	}
	row.ownerSeq, row.floor = e.seq, ix.keys.floorOf(e)
	e.resumed = true // only a resumed job inherits a priority
	later.parked = false
	later.lane.priority, later.raisedBy = job.Priority, 0
	ix.keys.appendToChain(&later, row)
	return true
}

// releaseKey passes the key that a job owns to the first job in its chain.
func (ix *jobIndex) releaseKey(e *entry) {
	if !e.hasKey() || ix.rows.collecting() {
		return
	}
	row, _ := ix.keys.keyRow(e.key)
	if row.length == 0 {
		ix.rows.delete(ix.rows.nameKey(rowkind.Key, e.key))
		ix.policy.owner.KeyReleased(e.key)
		return
	}
	next, ok := ix.keys.popFirst(&row.chain, e, ix.keys.chainStart(&row))
	if !ok {
		return
	}
	ix.keys.uncountBlocked(&next)
	row.uncountJob(&next)
	row.ownerSeq, row.floor = next.seq, ix.keys.floorOf(&next)
	ix.keys.putKeyRow(e.key, &row)
	if ix.keys.heldElsewhere(&next) {
		ix.keys.park(next)
	} else {
		ix.resumeKeyOwner(next)
	}
	ix.policy.owner.KeyReleased(e.key)
}

// offerKey is called when a lease has ended and its job waits again. It lets an earlier job of the same key go first, in
// this consumer or in another.
func (ix *jobIndex) offerKey(key Name) {
	if key != (Name{}) {
		ix.yieldKey(key)
		ix.policy.owner.KeyReleased(key)
	}
}

// yieldKey passes a key from a job whose lease has ended to an earlier job that joined the chain during that lease. It
// removes that job and adds it again, so that precedeOwner makes it the key's owner.
func (ix *jobIndex) yieldKey(key Name) {
	if ix.backlog.overlap == 0 || ix.keys.blocked == 0 { // only a job that is indexed out of order can be earlier
		return
	}
	row, _ := ix.keys.keyRow(key)
	if row.length == 0 || row.ownerSeq > ix.backlog.overlap {
		return
	}
	first := blockCursor{block: row.head}
	if len(row.head) == 0 && row.length == row.inlineJobs {
		first.block = row.tail
	} else if len(row.head) == 0 {
		first.block, _ = ix.keys.seekBlock(key, 0)
	}
	if !ix.keys.nextInBlock(&first, &entry{}) || first.seq > row.ownerSeq {
		return
	}
	job := ix.readJob(first.seq)
	if e, where := ix.locate(&job); where == inChain {
		ix.removeJob(&job, ix.policy.clock)
		ix.adoptJob(&job, e, DeadJob{}, ix.policy.clock)
	}
}

// removeChained removes a job from the chain of its key, and reports whether it was there.
func (ix *jobIndex) removeChained(e *entry) bool {
	if !e.hasKey() {
		return false
	}
	row, _ := ix.keys.keyRow(e.key)
	place, ok := ix.keys.findChained(&row, e)
	if !ok {
		return false
	}
	ix.uncountRedelivered(&place.entry)
	highest := row.highestPriority()
	row.uncountJob(&place.entry)
	ix.keys.removeFromBlocks(&row.chain, &place)
	ix.keys.uncountBlocked(e)
	ix.rows.dirty = true
	ix.keys.putKeyRow(e.key, &row)
	if row.highestPriority() != highest {
		ix.rerankKeyOwner(row.ownerSeq)
	}
	return true
}
