package jobs

// This file keeps the jobs of one key in order across the consumers of a queue.
//
// Within one consumer, the oldest job of a key owns that key, and the later jobs wait behind it. But the tasks of a queue
// can be split among consumers. Suppose that job 1 "charge" and job 2 "ship" have the same key, and different consumers
// serve the two tasks. Job 2 then owns the key in its consumer, but must not start. It is parked: it leaves its lane, so
// that no worker gets it, and counts as blocked. When job 1 ends, the Owner calls Unpark on the other consumers.

// Holds reports whether the job seq of another consumer must wait for this one. It must if this consumer runs a job with the
// key, or has an earlier job with the key. It must also wait while this consumer has not indexed all earlier jobs, because
// any of those may have the key.
func (s *Scheduler) Holds(key Name, seq uint64) bool {
	switch {
	case s.leases.byKey[key] != nil, s.backlog.pending() && s.backlog.next < seq:
		return true
	case s.lanes.entries+s.keys.blocked == 0:
		return false
	}
	row, held := s.keys.keyRow(key)
	return held && row.ownerSeq < seq
}

// Unpark puts the parked job of a key back into its lane, and reports whether it did. The job stays parked if a third
// consumer still holds the key.
func (s *Scheduler) Unpark(key Name, now int64) bool {
	if s.keys.blocked == 0 {
		return false
	}
	row, held := s.keys.keyRow(key)
	if !held {
		return false
	}
	e, ok := s.rows.jobRow(row.ownerSeq)
	s.index.advanceClock(now)
	return ok && s.index.unpark(e)
}

func (ix *jobIndex) unpark(e entry) bool {
	if !e.parked || ix.keys.heldElsewhere(&e) {
		return false
	}
	e.parked = false
	ix.keys.uncountBlocked(&e)
	ix.resumeKeyOwner(e)
	return true
}

// Park is the last check before a delivery. It takes the job that Peek has just returned out of its lane if another
// consumer holds its key, and reports whether it did. Most such jobs are already parked when they are indexed. This finds
// those whose other consumer was created later, and those that were indexed below feature level 6.
func (s *Scheduler) Park(job *Job) bool {
	if e := newEntry(job); !s.keys.heldElsewhere(&e) {
		return false
	}
	e, ok := s.index.peekedEntry(job)
	if ok {
		s.roster.takeTrialOffer(&e, s.policy.clock)
		s.lanes.updateTurn(s.lanes.removeEntry(&e))
		s.keys.park(e)
	}
	return ok
}

func (kt *keyTable) heldElsewhere(e *entry) bool {
	return e.hasKey() && kt.policy.owner.KeyHeld(e.key, e.seq)
}

// park blocks the owner of a key until no other consumer holds that key.
func (kt *keyTable) park(e entry) {
	e.parked = true
	kt.rows.dirty = true
	kt.countBlocked(&e)
	kt.rows.putJobRow(&e)
}
