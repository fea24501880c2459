package jobs

// keyRow is the value of a key row.
type keyRow struct {
	urgency
	chain

	// owner is the job that is in a lane, is parked or has the lease. The jobs in the chain have higher sequences,
	// unless they were indexed during its lease.
	owner uint64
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
	row := d.keyRow()
	return row, s.decoded(&d, "key")
}

func (d *decoder) keyRow() keyRow {
	row := keyRow{owner: d.number(), chain: chain{waiting: d.number()}}
	if len(d.rest) > 0 {
		d.inline(&row.chain)
		row.urgency = d.urgency()
	}
	return row
}

// putKeyRow writes nothing of feature level 11 that is not in use, so that earlier nodes can read the row.
func (s *Scheduler) putKeyRow(key Name, row *keyRow) {
	value := appendUints(s.valueBuf[:0], row.owner, row.waiting)
	if row.last != 0 || row.urgency != (urgency{}) {
		value = row.append(row.appendInline(value))
	}
	s.rows.Put(s.nameKey(kindKey, key), value)
}

// acquireKey reports whether a new job may enter its lane. Otherwise it appends the job to the chain of its key.
func (s *Scheduler) acquireKey(e *entry) bool {
	if e.key == (Name{}) {
		return true
	}
	row, held := s.keyRow(e.key)
	if !held {
		s.putKeyRow(e.key, &keyRow{owner: e.seq, urgency: urgency{floor: s.floorOf(e)}})
		return true
	}
	if s.precedeOwner(e, &row) {
		return true
	}
	if !e.delayed && !e.resumed && row.last != 0 {
		e.at = 0 // it is shorter, and locate restores it
	}
	if s.chain(e, &row) {
		s.rerank(row.owner)
	}
	return false
}

// chain appends a job to the chain of its key, and reports whether the owner may now run at a higher priority.
func (s *Scheduler) chain(e *entry, row *keyRow) (raises bool) {
	highest := row.highest()
	if e.counted = s.cfg.KeyPriority; e.counted {
		row.counts[e.lane.priority]++
	}
	s.blocked++
	s.join(&row.chain, e)
	s.putKeyRow(e.key, row)
	return row.highest() != highest
}

// releaseKey passes the key that a job owns to the first job in its chain.
func (s *Scheduler) releaseKey(e *entry) {
	if e.key == (Name{}) || s.rebuild.Collecting() {
		return
	}
	row, _ := s.keyRow(e.key)
	if row.waiting == 0 {
		s.rows.Delete(s.nameKey(kindKey, e.key))
		s.owner.KeyReleased(e.key)
		return
	}
	next, ok := s.leaveFirst(&row.chain, e, s.chainStart(&row))
	if !ok {
		return
	}
	s.blocked--
	row.uncount(&next)
	row.owner, row.floor = next.seq, s.floorOf(&next)
	s.putKeyRow(e.key, &row)
	if s.heldElsewhere(&next) {
		s.park(next)
	} else {
		s.resume(next, next.at)
	}
	s.owner.KeyReleased(e.key)
}

// chained returns the entry of a job if it is in the chain of its key.
func (s *Scheduler) chained(e *entry) (entry, bool) {
	if e.key == (Name{}) || s.blocked == 0 {
		return entry{}, false
	}
	row, _ := s.keyRow(e.key)
	p, ok := s.findChained(&row, e)
	return p.entry, ok
}

// rechain stores a change of a job that is in a chain.
func (s *Scheduler) rechain(e *entry) {
	row, _ := s.keyRow(e.key)
	if p, ok := s.findChained(&row, e); ok {
		s.replaceChained(&p, row.appendChained(nil, *e))
		s.putKeyRow(e.key, &row)
	}
}

// unchain removes a job from the chain of its key, and reports whether it was there.
func (s *Scheduler) unchain(e *entry) bool {
	if e.key == (Name{}) {
		return false
	}
	row, _ := s.keyRow(e.key)
	p, ok := s.findChained(&row, e)
	if !ok {
		return false
	}
	s.uncountRedelivered(&p.entry)
	highest := row.highest()
	row.uncount(&p.entry)
	s.leave(&row.chain, &p)
	s.blocked--
	s.dirty = true
	s.putKeyRow(e.key, &row)
	if row.highest() != highest {
		s.rerank(row.owner)
	}
	return true
}
