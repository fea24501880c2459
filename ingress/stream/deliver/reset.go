package deliver

import "github.com/holdfast-mq/holdfast/storage/record"

// Reset moves the cursor and forgets every delivery. Waiting requests stay. The owner must have stored the cursor and
// deleted all pending rows, and must not have called TakeChange since it planned that. It calls SetNumPending
// afterwards.
func (c *Consumer) Reset(cursor *record.ConsumerState, now int64) {
	if c.closed {
		return
	}
	c.state, c.recordedNext = *cursor, cursor.Next
	c.pending, c.sparse = nil, nil
	c.wasReset = true
	if log := c.changes; log != nil { // the log stays dirty, so that the next change releases the held replies
		log.puts, log.deletes = nil, nil
		log.rows = nil
		log.deleteBelow = 0
	}
	c.advanceCursor(c.source.First())
	if c.push != nil {
		c.push.start = c.state
	}
	if c.throttle != nil {
		c.throttle.lastStoredAt, c.throttle.lastSentAt = 0, 0 // a replay must not wait for the gap to the previous message
	}
	c.markUsed(now)
	c.ready = true
}

// LowestNeeded returns a sequence below which Needs is always NeedNo.
func (c *Consumer) LowestNeeded() uint64 { return c.lowestRow() }
