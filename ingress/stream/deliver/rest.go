package deliver

// RecordCursor includes the cursor in the next change even if it has only skipped messages that do not match. It
// reports whether the cursor had moved.
func (c *Consumer) RecordCursor() bool {
	moved := c.recordedNext != c.state.Next && !c.cfg.Volatile
	if moved {
		c.markCursorDirty()
	}
	return moved
}

// AtRest reports whether the consumer waits for nothing and its applied rows describe it fully, so that its owner may
// drop it and load it again later.
func (c *Consumer) AtRest() bool {
	hasPending := c.pending != nil && c.pending.count > 0
	hasRequests := c.requests != nil && c.requests.count > 0
	waits := c.ready || c.NextDue() != Never || hasPending || hasRequests
	applied := c.recordedNext == c.state.Next && (c.changes == nil || c.changes.isIdle())
	return !waits && applied && !c.hasUnstoredState()
}

// hasUnstoredState reports whether the consumer has state that would be lost if it were loaded again from its rows.
func (c *Consumer) hasUnstoredState() bool {
	return c.cfg.Volatile || c.cfg.InactiveThreshold > 0 || c.push != nil || c.jobs != nil || c.throttle != nil ||
		c.pin != nil || c.sampleCredit != 0 || c.wasReset
}
