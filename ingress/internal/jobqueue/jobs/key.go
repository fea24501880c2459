package jobs

// keyTable stores the key rows and their chains (chain.go): which job is first for each key, and which jobs wait behind it.
// It never changes a lane; jobIndex moves jobs between lanes and chains.
type keyTable struct {
	policy  *policy
	rows    *rowStore
	backlog *backlog
	leases  *leaseTable

	blocked uint64 // the jobs that are in a chain or parked
}

// keyRow is the value of a key row.
type keyRow struct {
	urgency
	chain

	// owner is the job that is in a lane, is parked or has the lease. The jobs in the chain have higher sequences,
	// unless they were indexed during its lease.
	owner uint64
}

// keyRow reads the row of a key. A purge deletes that row even if a lease still holds the key.
func (kt *keyTable) keyRow(key Name) (keyRow, bool) {
	value, ok := kt.rows.get(kt.rows.nameKey(kindKey, key))
	if !ok {
		if l := kt.leases.byKey[key]; l != nil {
			return keyRow{owner: l.seq}, true
		}
		return keyRow{}, false
	}
	d := decoder{rest: value}
	row := d.keyRow()
	return row, kt.rows.checkDecoded(&d, "key")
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
func (kt *keyTable) putKeyRow(key Name, row *keyRow) {
	value := appendUints(kt.rows.valueBuf[:0], row.owner, row.waiting)
	if row.last != 0 || row.urgency != (urgency{}) {
		value = row.append(row.appendInline(value))
	}
	kt.rows.put(kt.rows.nameKey(kindKey, key), value)
}

// acquireKey reports whether a new job may enter its lane. Otherwise it appends the job to the chain of its key.
func (ix *jobIndex) acquireKey(e *entry) bool {
	if e.key == (Name{}) {
		return true
	}
	row, held := ix.keys.keyRow(e.key)
	if !held {
		ix.keys.putKeyRow(e.key, &keyRow{owner: e.seq, urgency: urgency{floor: ix.keys.floorOf(e)}})
		return true
	}
	if ix.precedeOwner(e, &row) {
		return true
	}
	if !e.delayed && !e.resumed && row.last != 0 {
		e.at = 0 // it is shorter, and locate restores it
	}
	if ix.keys.appendToChain(e, &row) {
		ix.rerankKeyOwner(row.owner)
	}
	return false
}

// appendToChain appends a job to the chain of its key, and reports whether the owner may now run at a higher priority.
func (kt *keyTable) appendToChain(e *entry, row *keyRow) (raises bool) {
	highest := row.highest()
	if e.counted = kt.policy.cfg.KeyPriority; e.counted {
		row.counts[e.lane.priority]++
	}
	kt.blocked++
	kt.joinChain(&row.chain, e)
	kt.putKeyRow(e.key, row)
	return row.highest() != highest
}

// releaseKey passes the key that a job owns to the first job in its chain.
func (ix *jobIndex) releaseKey(e *entry) {
	if e.key == (Name{}) || ix.rows.collecting() {
		return
	}
	row, _ := ix.keys.keyRow(e.key)
	if row.waiting == 0 {
		ix.rows.delete(ix.rows.nameKey(kindKey, e.key))
		ix.policy.owner.KeyReleased(e.key)
		return
	}
	next, ok := ix.keys.leaveFirst(&row.chain, e, ix.keys.chainStart(&row))
	if !ok {
		return
	}
	ix.keys.blocked--
	row.uncount(&next)
	row.owner, row.floor = next.seq, ix.keys.floorOf(&next)
	ix.keys.putKeyRow(e.key, &row)
	if ix.keys.heldElsewhere(&next) {
		ix.keys.park(next)
	} else {
		ix.resume(next, next.at)
	}
	ix.policy.owner.KeyReleased(e.key)
}

// chainedEntry returns the entry of a job if it is in the chain of its key.
func (kt *keyTable) chainedEntry(e *entry) (entry, bool) {
	if e.key == (Name{}) || kt.blocked == 0 {
		return entry{}, false
	}
	row, _ := kt.keyRow(e.key)
	p, ok := kt.findChained(&row, e)
	return p.entry, ok
}

// updateChained stores a change of a job that is in a chain.
func (kt *keyTable) updateChained(e *entry) {
	row, _ := kt.keyRow(e.key)
	if p, ok := kt.findChained(&row, e); ok {
		kt.replaceChained(&p, row.appendChained(nil, *e))
		kt.putKeyRow(e.key, &row)
	}
}

// removeChained removes a job from the chain of its key, and reports whether it was there.
func (ix *jobIndex) removeChained(e *entry) bool {
	if e.key == (Name{}) {
		return false
	}
	row, _ := ix.keys.keyRow(e.key)
	p, ok := ix.keys.findChained(&row, e)
	if !ok {
		return false
	}
	ix.uncountRedelivered(&p.entry)
	highest := row.highest()
	row.uncount(&p.entry)
	ix.keys.leaveChain(&row.chain, &p)
	ix.keys.blocked--
	ix.rows.dirty = true
	ix.keys.putKeyRow(e.key, &row)
	if row.highest() != highest {
		ix.rerankKeyOwner(row.owner)
	}
	return true
}
