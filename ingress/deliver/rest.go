package deliver

// RecordCursor makes a cursor that has only moved over messages which do not match part of the next change. It reports
// whether the cursor had moved.
func (c *Consumer) RecordCursor() bool {
	moved := c.recorded != c.state.Next && !c.cfg.Volatile
	if moved {
		c.mark()
	}
	return moved
}

// AtRest reports whether the consumer waits for nothing and its applied rows describe it fully, so that its owner may
// drop it and load it again later.
func (c *Consumer) AtRest() bool {
	waits := c.ready || c.NextDue() != Never || c.t != nil && c.t.n > 0 || c.reqs != nil && c.reqs.n > 0
	applied := c.recorded == c.state.Next && (c.log == nil || c.log.idle())
	return !waits && applied && !c.hasUnstoredState()
}

// hasUnstoredState reports whether the consumer knows something that no row holds.
func (c *Consumer) hasUnstoredState() bool {
	return c.cfg.Volatile || c.cfg.InactiveThreshold > 0 || c.push != nil || c.jobs != nil || c.throttle != nil ||
		c.pin != nil || c.sampled != 0 || c.wasReset
}
