package jobs

// Holds reports whether this consumer keeps another consumer from running the job seq: it has a lease on the key, or an
// earlier job of it, or may still find one in its backlog.
func (s *Scheduler) Holds(key Name, seq uint64) bool {
	switch {
	case s.heldKeys[key] != nil, s.backlog != 0 && s.backlog < seq:
		return true
	case s.entries+s.blocked == 0:
		return false
	}
	row, held := s.keyRow(key)
	return held && row.owner < seq
}

// Unpark puts the parked job of a key back into its lane, unless another consumer still holds the key. It reports
// whether it did.
func (s *Scheduler) Unpark(key Name, now int64) bool {
	if s.blocked == 0 {
		return false
	}
	row, held := s.keyRow(key)
	if !held {
		return false
	}
	e, ok := s.jobRow(row.owner)
	s.advance(now)
	return ok && s.unpark(e)
}

func (s *Scheduler) unpark(e entry) bool {
	if !e.parked || s.heldElsewhere(&e) {
		return false
	}
	e.parked = false
	s.blocked--
	s.resume(e, e.at)
	return true
}

// Park takes the job that Peek has just returned out of its lane if another consumer holds its key, and reports whether
// it did. That happens if the other consumer is newer, or the job was indexed before feature level 6.
func (s *Scheduler) Park(job *Job) bool {
	if e := newEntry(job); !s.heldElsewhere(&e) {
		return false
	}
	e, ok := s.peeked(job)
	if ok {
		s.roster.useOffer(&e, s.clock)
		s.place(s.dequeue(&e))
		s.park(e)
	}
	return ok
}

func (s *Scheduler) heldElsewhere(e *entry) bool {
	return e.key != (Name{}) && s.owner.KeyHeld(e.key, e.seq) && s.owner.Level6()
}

// park blocks the owner of a key until no other consumer holds that key.
func (s *Scheduler) park(e entry) {
	e.parked, s.dirty = true, true
	s.blocked++
	s.putJobRow(&e)
}

// offerKey follows the end of a lease whose job waits again. Any consumer may have an earlier job of its key.
func (s *Scheduler) offerKey(key Name) {
	if key != (Name{}) {
		s.yieldKey(key)
		s.owner.KeyReleased(key)
	}
}
