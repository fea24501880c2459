package jobs

// A key orders jobs across all consumers of a queue. The key's owner in one consumer is parked, outside of any lane, while
// another consumer holds the key. The Owner passes the questions and the releases between the Schedulers.

// Holds reports whether this consumer keeps another consumer from running the job seq. It does if it has a lease on the
// key, has an earlier job of the key, or may still find an earlier job in its backlog.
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

// Unpark puts the parked job of a key back into its lane, unless another consumer still holds the key. It reports
// whether it did.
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
	ix.resume(e, e.at)
	return true
}

// Park takes the job that Peek has just returned out of its lane if another consumer holds its key, and reports whether
// it did. That happens if the other consumer is newer, or the job was indexed before feature level 6.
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
