package clock

import (
	"time"

	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// Timeline returns the corrections of the clock, or nil if it has none.
func (c *Clock) Timeline() *timeline.Timeline { return c.timeline.Load() }

// SetTimeline applies corrections that are committed. A running clock that has not yet made the jump of the last gap makes
// it now. It returns the size of that jump.
func (c *Clock) SetTimeline(t *timeline.Timeline) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeline.Store(t)
	now, gap := c.cfg.Boottime(), t.LastGap()
	switch {
	case !c.running:
		c.stored = max(c.stored, gap.To)
	case c.timeAt(now) < gap.To:
		return c.jumpForward(now, time.Duration(max(gap.Length, gap.To-c.timeAt(now))))
	}
	return 0
}

// ownWall returns this node's wall clock as a cluster time.
func (c *Clock) ownWall() int64 { return c.cfg.Wall().UnixNano() + c.Timeline().Ahead() }
