package jobs

import "math"

// keyRow is the value of a key row.
type keyRow struct {
	urgency

	// owner is the job that is in a lane, is parked or has the lease. The jobs in the chain have higher sequences,
	// unless they were indexed during its lease.
	owner   uint64
	waiting uint64 // the length of the chain
}

// keyRow reads the row of a key. A purge deletes that row even if a lease still holds the key.
func (s *Scheduler) keyRow(key Name) (keyRow, bool) {
	value, ok := s.rows.Get(s.nameKey(kindKey, key))
	if !ok {
		if l := s.heldKeys[key]; l != nil {
			return keyRow{owner: l.seq}, true
		}
		return keyRow{}, false
	}
	d := decoder{rest: value}
	row := keyRow{owner: d.number(), waiting: d.number(), urgency: d.urgency()}
	return row, s.decoded(&d, "key")
}

func (s *Scheduler) putKeyRow(key Name, row keyRow) {
	s.rows.Put(s.nameKey(kindKey, key), row.append(appendUints(s.valueBuf[:0], row.owner, row.waiting)))
}

// acquireKey reports whether a new job may enter its lane. Otherwise it appends the job to the chain of its key.
func (s *Scheduler) acquireKey(e *entry) bool {
	if e.key == (Name{}) {
		return true
	}
	row, held := s.keyRow(e.key)
	if !held {
		s.putKeyRow(e.key, keyRow{owner: e.seq, urgency: urgency{floor: s.floorOf(e)}})
		return true
	}
	if s.precedeOwner(e, row) {
		return true
	}
	if s.chain(e, row) {
		s.rerank(row.owner)
	}
	return false
}

// chain appends a job to the chain of its key, and reports whether the owner may now run at a higher priority.
func (s *Scheduler) chain(e *entry, row keyRow) (raises bool) {
	highest := row.highest()
	if e.counted = s.cfg.KeyPriority; e.counted {
		row.counts[e.lane.priority]++
	}
	row.waiting++
	s.blocked++
	s.putKeyRow(e.key, row)
	if key, value := s.chainKey(e.key, e.seq), e.append(s.valueBuf[:0]); s.blocked >= longList && row.waiting > 1 {
		s.rows.PutThrough(key, value)
	} else {
		s.rows.Put(key, value)
	}
	return row.highest() != highest
}

// releaseKey passes the key that a job owns to the first job in its chain.
func (s *Scheduler) releaseKey(e *entry) {
	if e.key == (Name{}) {
		return
	}
	row, _ := s.keyRow(e.key)
	if row.waiting == 0 {
		s.rows.Delete(s.nameKey(kindKey, e.key))
		s.owner.KeyReleased(e.key)
		return
	}
	end := append(s.endBuf[:0], s.chainKey(e.key, math.MaxUint64)...)
	if row.owner <= s.overlap { // earlier jobs may have joined the chain while the owner ran
		row.owner = 0
	}
	_, value, _ := s.rows.Seek(s.chainKey(e.key, row.owner+1), end)
	d := decoder{rest: value}
	next := d.entry()
	if !s.decoded(&d, "chain") {
		return
	}
	s.rows.Delete(s.chainKey(e.key, next.seq))
	s.blocked--
	row.uncount(&next)
	row.owner, row.waiting, row.floor = next.seq, row.waiting-1, s.floorOf(&next)
	s.putKeyRow(e.key, row)
	if s.heldElsewhere(&next) {
		s.park(next)
	} else {
		s.resume(next, next.at)
	}
	s.owner.KeyReleased(e.key)
}

// unchain removes a job from the chain of its key, and reports whether it was there.
func (s *Scheduler) unchain(e *entry) bool {
	if e.key == (Name{}) {
		return false
	}
	value, ok := s.rows.Get(s.chainKey(e.key, e.seq))
	if !ok {
		return false
	}
	chained := (&decoder{rest: value}).entry()
	s.uncountRedelivered(&chained)
	row, _ := s.keyRow(e.key)
	highest := row.highest()
	row.uncount(&chained)
	row.waiting--
	s.blocked--
	s.dirty = true
	s.putKeyRow(e.key, row)
	s.rows.Delete(s.chainKey(e.key, e.seq))
	if row.highest() != highest {
		s.rerank(row.owner)
	}
	return true
}
