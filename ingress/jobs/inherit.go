package jobs

import "github.com/holdfast-mq/holdfast/storage/codec"

// With Config.KeyPriority, the owner of a key inherits the highest priority in the key's chain, if that is above its own.
// An urgent job then does not wait behind a job that has a low priority.

// chainPriorities is the part of a key row that decides the inherited priority. Without Config.KeyPriority it is zero, and
// is not stored.
type chainPriorities struct {
	// floor is at most the own priority of the key's owner. A chain with no job above floor cannot raise the owner, so the
	// owner need not be read.
	floor uint8
	// counts holds the number of chained jobs per priority. It includes only the jobs with entry.inChainPriorities.
	counts [priorities]uint64
}

func (c *chainPriorities) highestPriority() uint8 {
	for p := uint8(priorities - 1); p > c.floor; p-- {
		if c.counts[p] > 0 {
			return p
		}
	}
	return c.floor
}

// uncountJob uncounts a job that has left the chain.
func (c *chainPriorities) uncountJob(e *entry) {
	if e.inChainPriorities {
		e.inChainPriorities = false
		c.counts[e.lane.priority]--
	}
}

func (c *chainPriorities) appendPriorities(b []byte) []byte {
	b = codec.AppendUvarints(b, uint64(c.floor))
	for p, n := range c.counts {
		if n > 0 {
			b = codec.AppendUvarints(b, uint64(p), n)
		}
	}
	return b
}

// chainPriorities reads the rest of a key row.
func (d *decoder) chainPriorities() (c chainPriorities) {
	c.floor = uint8(d.UpTo(priorities - 1))
	for len(d.Rest) > 0 {
		p := d.UpTo(priorities - 1)
		c.counts[p] = d.Uvarint()
	}
	return c
}

// floorOf returns chainPriorities.floor for a job that becomes the owner of its key.
func (kt *keyTable) floorOf(e *entry) uint8 {
	if kt.policy.cfg.KeyPriority {
		return e.lane.priority
	}
	return 0
}

// inheritedPriority returns the priority at which the owner of a key should run.
func (kt *keyTable) inheritedPriority(e *entry) uint8 {
	own := e.lane.priority - e.raisedBy
	if !e.hasKey() || !kt.policy.cfg.KeyPriority || kt.blocked == 0 {
		return own
	}
	row, _ := kt.keyRow(e.key)
	return max(own, row.highestPriority())
}

// inheritPriority assigns a job that is in no lane to the ordinary lane of its inherited priority.
func (ix *jobIndex) inheritPriority(e *entry) {
	priority := ix.keys.inheritedPriority(e)
	if priority == e.lane.priority && !e.lane.reserved {
		return
	}
	if previous := ix.lanes.byID[e.lane]; previous != nil { // the job may just have left that lane
		ix.lanes.updateTurn(previous)
	}
	own := e.lane.priority - e.raisedBy
	e.lane.priority, e.raisedBy = priority, priority-own
	e.lane.reserved = false
}

// rerankKeyOwner moves the owner of a key to the lane of its inherited priority, after the chain has changed. A job that is
// running or parked stays, and inherits the priority when it returns to a lane.
func (ix *jobIndex) rerankKeyOwner(owner uint64) {
	if ix.leases.bySeq[owner] != nil {
		return
	}
	e, ok := ix.rows.jobRow(owner)
	if !ok {
		job := ix.readJob(owner)
		if job.Seq == 0 { // it has left the stream, and Remove will be called for it
			return
		}
		e = newEntry(&job)
	}
	if !e.parked && ix.keys.inheritedPriority(&e) != e.lane.priority {
		ix.lanes.removeEntry(&e)
		ix.resume(e, e.at)
	}
}
