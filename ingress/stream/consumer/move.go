package consumer

import (
	"slices"
)

// Settled reports whether every delivery and ack of the stream so far is committed.
func (st *Set) Settled() bool {
	own := func(c *consumer) bool { return c.set == st }
	for _, gathered := range st.scheduler.gathered {
		if slices.ContainsFunc(gathered, own) {
			return false
		}
	}
	jobLane := ^st.Row.ID // the lane of a job queue's operations
	return !slices.ContainsFunc(st.scheduler.dirty, own) && st.scheduler.Planner.Settled(jobLane)
}

// Resume lets the consumers deliver again after their stream was paused.
func (st *Set) Resume() {
	st.each(func(c *consumer) { c.enqueue(st.scheduler) })
}

// Detach is End for a stream that moves to another group, so it notifies no client. It follows TakePulls.
func (st *Set) Detach() {
	st.match = matcher{}
	st.each(func(c *consumer) {
		c.gone = true
		c.countUnreleased()
		st.scheduler.Timers.Set(c, 0)
		c.unlist()
	})
	clear(st.consumers)
}
