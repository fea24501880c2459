package consumer

// Quiesce reports whether every consumer would be the same if it were loaded again. It may start a write after which
// that is so.
func (st *Set) Quiesce() bool {
	if st.isJobQueue() || len(st.hushed) > 0 {
		return false
	}
	for _, c := range st.consumers {
		if !c.quiesce(st.scheduler) {
			return false
		}
	}
	return true
}

func (c *consumer) quiesce(e *Scheduler) bool {
	if c.changing() || c.scheduled() {
		return false
	}
	c.syncMachine(e)
	if c.machine.RecordCursor() {
		c.afterCall(e, nil)
	}
	return !c.scheduled() && c.machine.AtRest()
}

// changing reports whether the creation, update or removal of the consumer is not applied yet.
func (c *consumer) changing() bool { return c.gone || c.cfg != c.appliedCfg || c.predecessor != nil }

// scheduled reports whether the scheduler or a read will come back to the consumer.
func (c *consumer) scheduled() bool {
	return c.dirty || c.queued || c.paused || c.purges > 0 || len(c.settling) > 0 || c.isWaiting()
}

// Unload ends the use of a set for which Quiesce has just returned true. Probes that were taken can still be read.
func (st *Set) Unload() {
	for _, c := range st.consumers {
		c.gone, c.unloaded = true, true
	}
}
