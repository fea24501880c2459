package deliver

import "github.com/holdfast-mq/holdfast/storage/record"

// Reset moves the cursor and forgets every delivery. Waiting requests stay. The owner has stored the cursor and deleted
// all pending rows, has taken no change since it planned that, and calls SetNumPending afterwards.
func (c *Consumer) Reset(cursor *record.ConsumerState, now int64) {
	if c.closed {
		return
	}
	c.state, c.recordedNext = *cursor, cursor.Next
	c.pending, c.sparse = nil, nil
	c.wasReset = true
	if log := c.changes; log != nil { // it stays dirty: the next change releases the replies that are held
		log.puts, log.deletes = nil, nil
		log.rows = nil
		log.deleteBelow = 0
	}
	c.advanceCursor(c.source.First())
	if c.push != nil {
		c.push.start = c.state
	}
	if c.throttle != nil {
		c.throttle.lastStoredAt, c.throttle.lastSentAt = 0, 0 // the next message does not follow the last one
	}
	c.markUsed(now)
	c.ready = true
}

// LowestNeeded returns a sequence below which Needs is always NeedNo.
func (c *Consumer) LowestNeeded() uint64 { return c.lowestRow() }
