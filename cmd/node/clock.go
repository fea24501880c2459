package node

import (
	"time"

	"github.com/holdfast-mq/holdfast/replication"
)

// collectClock sends how a group's clock stands.
func collectClock(e emitter, g *replication.Group) {
	h := g.Clock().Health()
	if h.Running {
		e.gauge("clock_behind_seconds", "How far the median of the wall clocks is ahead of the group's clock.",
			time.Duration(h.Median-h.Now).Seconds())
	}
	e.gauge("clock_age_wait_seconds", "Time until expiry by age resumes.", h.AgeWait.Seconds())
}
