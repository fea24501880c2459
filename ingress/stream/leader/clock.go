package leader

import (
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// turnReads is how many calls of Clock.Now share one reading of the cluster clock.
const turnReads = 64

// Clock is a Term whose Now is cached for a few calls, for use on the engine's goroutine. Reading the cluster clock costs a
// system call, because it runs on CLOCK_BOOTTIME. At one reading per message that takes 5 to 7 % of a leader's time. The
// lease and the leadership are never cached.
type Clock struct {
	plan.Term

	now  int64
	left int // calls of Now until the next reading

	timeline *timeline.Timeline
}

// Timeline returns the corrections of the cluster clock. Call it after Now, so that it covers every jump in that time.
func (c *Clock) Timeline() *timeline.Timeline {
	if current := c.Term.Timeline(); current != c.timeline {
		c.timeline, c.left = current, 0
	}
	return c.timeline
}

// Now implements Term: the cluster time of at most turnReads reads ago, in this turn.
func (c *Clock) Now() int64 {
	if c.left == 0 {
		c.now, c.left = c.Term.Now(), turnReads
	}
	c.left--
	return c.now
}

// Turn discards the cached time. The engine calls it at the start of each turn.
func (c *Clock) Turn() { c.left = 0 }
