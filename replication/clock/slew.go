package clock

import "time"

// A stream that moves between groups keeps its timestamps, so the groups' clocks must agree more closely than Tolerance.
// The methods in this file make the small corrections for that. To slew a clock is to correct it gradually.

const (
	// maxLateness is by how much late replies may distort the median of the wall clocks.
	maxLateness = 200 * time.Millisecond
	// slewDivisor limits a gradual correction to this fraction of the time that passes.
	slewDivisor = 100
	// slewStep is how much one call of Slew corrects, and trackStep how far one call of Track may set a clock back.
	slewStep  = time.Second / slewDivisor
	trackStep = time.Millisecond
)

// Track is Observe for a group whose clock must agree with those of others. A reading that is a little behind has
// probably been delayed, so it sets the clock back only gradually. Otherwise each new leader would be behind by as long
// as the last heartbeat took to reach it.
func (c *Clock) Track(leader int64, ageWait time.Duration) {
	c.mu.Lock()
	now := c.cfg.Boottime()
	own := c.base + int64(now-c.baseAt)
	if leader != 0 && c.running && own-leader <= int64(c.cfg.Tolerance) {
		leader = max(leader, own-int64(min((now-c.baseAt)/slewDivisor, trackStep)))
	}
	c.mu.Unlock()
	c.Observe(leader, ageWait)
}

// Slew moves a leader's clock a small step towards wall time, if it is within Tolerance of it, which Overdue never
// reports. Call it about every second. A clock that is ahead stands still for that step.
func (c *Clock) Slew() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.cfg.Boottime()
	if by := c.slewDistance(now); by != 0 {
		c.stored = c.timeAt(now)
		c.setTime(c.stored+int64(min(max(by, -slewStep), slewStep)), now)
	}
}

// CatchUp regains the time that a new leader's clock has lost to late heartbeats or replies. Call it after Lead, in a
// group that uses Slew. Otherwise a job that the clock delays would be due early in a group whose clock is on time.
func (c *Clock) CatchUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.cfg.Boottime()
	if by := c.slewDistance(now); by > 0 {
		c.setTime(c.timeAt(now)+int64(min(by, maxLateness)), now)
	}
}

// slewDistance returns by how much the clock should move to agree with those of other groups. The own wall clock is the only
// one that is read without a delay, so it is the goal, within maxLateness of the median. The result is negative only if the
// clock is more than maxLateness ahead of the median. c.mu is held.
func (c *Clock) slewDistance(now time.Duration) time.Duration {
	lag := c.lag(now)
	switch {
	case !c.running || lag.Abs() > c.cfg.Tolerance:
		return 0
	case lag < -maxLateness:
		return lag + maxLateness
	}
	own := time.Duration(c.ownWall() - c.timeAt(c.cfg.Boottime()))
	return max(min(own, lag+maxLateness), lag-maxLateness, 0)
}
