package ingresstest

import (
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// Clock is the cluster clock of a Group. Virtual time is the true time, and the methods correct the clock as package
// replication does.
type Clock struct {
	ahead    atomic.Int64
	timeline atomic.Pointer[timeline.Timeline]
	changed  chan struct{}
}

const clockTolerance = int64(5 * time.Second)

func (c *Clock) now() int64 { return time.Now().UnixNano() + c.ahead.Load() }

func (c *Clock) set(t *timeline.Timeline, jump int64) {
	c.timeline.Store(t)
	c.ahead.Add(jump)
	select {
	case c.changed <- struct{}{}:
	default:
	}
	synctest.Wait()
}

// CatchUp corrects a clock that is behind.
func (c *Clock) CatchUp() {
	by := -c.ahead.Load()
	c.set(c.timeline.Load().Jumped(0, c.now(), by), by)
}

// NoticeOvershoot records that the last boot has put the clock ahead.
func (c *Clock) NoticeOvershoot() {
	current := c.timeline.Load()
	c.set(current.Overshot(c.ahead.Load()-current.Ahead(), clockTolerance), 0)
}

// Rewind is "holdfast cluster accept-clock --backwards".
func (c *Clock) Rewind() {
	c.set(c.timeline.Load().Rewound(c.now(), c.ahead.Load(), clockTolerance), 0)
}

// SkewClock moves the clock between two terms and leaves no record of it, as a first start or release 0.5.0 does.
func (n *Node) SkewClock(by time.Duration) {
	n.EndTerm()
	n.Group.Clock.ahead.Add(int64(by))
	n.Lead()
}

// Reboot stops the node for a while, and starts it with a wall clock that is ahead.
func (n *Node) Reboot(down, ahead time.Duration) {
	n.EndTerm()
	c := &n.Group.Clock
	stopped := c.now()
	Advance(down)
	c.set(c.timeline.Load().Restarted(stopped, c.now()+int64(ahead)), int64(ahead))
	n.Lead()
}

// Timeline implements timeline.Source.
func (t *Term) Timeline() *timeline.Timeline { return t.Group.Clock.timeline.Load() }

// TimelineChanged implements timeline.Source.
func (t *Term) TimelineChanged() <-chan struct{} { return t.Group.Clock.changed }

// ArchiveTime implements plan.Term.
func (t *Term) ArchiveTime() time.Time { return time.Unix(0, t.Now()-t.Timeline().Ahead()) }
