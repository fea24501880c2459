package leader

import "github.com/holdfast-mq/holdfast/storage/timeline"

// turnReads is how often a turn's clock is read before it looks at the time again.
const turnReads = 64

// Clock is the term as an engine's own goroutine sees it: its clock stands
// still for a few reads. Reading the cluster clock costs a system call, as it runs
// on CLOCK_BOOTTIME, and that was 5 to 7 % of a leader's work at one read a message.
// The lease and whether the term still leads are never kept.
type Clock struct {
	Term

	now  int64
	left int

	source   timeline.Source // nil if the term has no corrections
	timeline *timeline.Timeline
}

func newClock(term Term) *Clock {
	source, _ := term.(timeline.Source)
	return &Clock{Term: term, source: source}
}

// Timeline returns the corrections of the cluster clock. Call it after Now, so that it covers every jump in that time.
func (c *Clock) Timeline() *timeline.Timeline {
	if c.source == nil {
		return nil
	}
	if current := c.source.Timeline(); current != c.timeline {
		c.timeline, c.left = current, 0
	}
	return c.timeline
}

// TimelineChanged receives a value after the Timeline has changed.
func (c *Clock) TimelineChanged() <-chan struct{} {
	if c.source == nil {
		return nil
	}
	return c.source.TimelineChanged()
}

// Now implements Term: the cluster time of at most turnReads reads ago, in this turn.
func (c *Clock) Now() int64 {
	if c.left == 0 {
		c.now, c.left = c.Term.Now(), turnReads
	}
	c.left--
	return c.now
}

// Turn begins a turn.
func (c *Clock) Turn() { c.left = 0 }
