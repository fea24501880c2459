package clock

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// Defaults of Config.
const (
	DefaultAcceptAfter = 10 * time.Minute
	DefaultTolerance   = 5 * time.Second
)

// Fresh is how long a voter's reported wall clock counts.
const Fresh = time.Minute

// Config holds the time sources and limits of a Clock. A zero duration means its default.
type Config struct {
	// Boottime reads CLOCK_BOOTTIME; nil means Boottime of this package.
	Boottime func() time.Duration
	// Wall reads the wall clock; nil means time.Now.
	Wall func() time.Time
	// BootID identifies this boot of the machine; empty: a persisted clock is never continued.
	BootID string
	// AcceptAfter is how long the median of the wall clocks must be ahead before the clock jumps to it. It is also how
	// long nothing expires by age after the clock was set from the wall clocks.
	AcceptAfter time.Duration
	// Tolerance is how far clocks may differ without being reported or corrected.
	Tolerance time.Duration
}

// maxBootID is what the one-byte length of the persisted form can hold.
const maxBootID = 255

// wallReading is a voter's reported wall clock, and the BOOTTIME at which it arrived.
type wallReading struct {
	wall int64
	at   time.Duration
}

// Clock is the cluster clock of one replica. It is safe for concurrent use.
type Clock struct {
	cfg      Config
	timeline atomic.Pointer[timeline.Timeline] // changed only while mu is held

	mu              sync.Mutex
	running         bool
	base            int64         // cluster time at baseAt
	baseAt          time.Duration // BOOTTIME
	stored          int64         // the highest stored cluster time, a lower bound of Now
	expiryResumesAt time.Duration // BOOTTIME until which nothing may be deleted by age
	self            string
	voters          []string
	walls           map[string]wallReading
	behindSince     time.Duration // BOOTTIME since which the clock has been more than Tolerance behind the median
	isBehind        bool          // behindSince is set
}

// New returns a clock that does not run yet.
func New(cfg Config) (*Clock, error) {
	if cfg.Boottime == nil {
		cfg.Boottime = Boottime
	}
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	cfg.AcceptAfter = cmp.Or(cfg.AcceptAfter, DefaultAcceptAfter)
	cfg.Tolerance = cmp.Or(cfg.Tolerance, DefaultTolerance)
	if cfg.AcceptAfter < 0 || cfg.Tolerance < 0 {
		return nil, errors.New("clock: AcceptAfter and Tolerance must be positive")
	}
	if len(cfg.BootID) > maxBootID {
		return nil, fmt.Errorf("clock: boot id of %d bytes, the limit is %d", len(cfg.BootID), maxBootID)
	}
	return &Clock{cfg: cfg, walls: map[string]wallReading{}}, nil
}

// SetVoters names the voters whose wall clocks count; self is this replica.
func (c *Clock) SetVoters(self string, voters []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.self, c.voters = self, slices.Clone(voters)
	now := c.cfg.Boottime()
	maps.DeleteFunc(c.walls, func(_ string, r wallReading) bool { return now-r.at > Fresh })
}

// ObserveWall records the wall clock from a voter's hello or reply. It ignores 0.
func (c *Clock) ObserveWall(voter string, wall int64) {
	if wall == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.walls[voter] = wallReading{wall: wall, at: c.cfg.Boottime()}
}

// Observe sets the clock to the leader's. ageWait is how much longer nothing may expire by age. A time of 0 means that
// the leader's clock is not running, and changes nothing.
func (c *Clock) Observe(leader int64, ageWait time.Duration) {
	if leader == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.cfg.Boottime()
	c.running = true
	c.setTime(leader, now)
	c.expiryResumesAt = now + max(ageWait, 0)
	c.isBehind = false
}

// Adopt is Observe for the clock in the hello of any peer. It does nothing if this clock is running.
func (c *Clock) Adopt(peer int64, ageWait time.Duration) {
	if !c.Running() {
		c.Observe(peer, ageWait)
	}
}

// Stored records that data with this cluster time was stored. Now never returns less afterwards.
func (c *Clock) Stored(t int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stored = max(c.stored, t)
}

// Running reports whether the clock is running.
func (c *Clock) Running() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running
}

// Lead begins a term of this replica's leadership. A stopped clock starts from the median of the wall clocks. Unless
// the store is empty, nothing then expires by age for AcceptAfter.
func (c *Clock) Lead(storeEmpty bool) { //nolint:revive // a fact about the store, not a mode
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.cfg.Boottime()
	c.isBehind = false
	if c.running {
		c.setTime(c.timeAt(now), now)
		return
	}
	median, _ := c.medianWall(now)
	c.running = true
	c.setTime(max(median, c.stored), now)
	if !storeEmpty {
		c.expiryResumesAt = now + c.cfg.AcceptAfter
	}
}

// setTime sets the cluster time to t at the BOOTTIME now.
func (c *Clock) setTime(t int64, now time.Duration) { c.base, c.baseAt = t, now }

// Now returns the cluster time, and false while no clock runs.
func (c *Clock) Now() (int64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.timeAt(c.cfg.Boottime()), c.running
}

func (c *Clock) timeAt(boottime time.Duration) int64 {
	if !c.running {
		return c.stored
	}
	return max(c.base+int64(boottime-c.baseAt), c.stored)
}

// Overdue returns the size of the jump to the median of the wall clocks, once a leader's clock has been more than Tolerance
// behind for AcceptAfter, and otherwise 0. Call it about every second while leading, and make the jump with SetTimeline.
func (c *Clock) Overdue() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.trackLag(c.cfg.Boottime())
}

// trackLag starts or resets the time for which the clock has been behind. It returns the lag once that has reached
// AcceptAfter, and otherwise 0.
func (c *Clock) trackLag(now time.Duration) time.Duration {
	lag := c.lag(now)
	if !c.running || lag <= c.cfg.Tolerance {
		c.isBehind = false
		return 0
	}
	if !c.isBehind {
		c.isBehind, c.behindSince = true, now
	}
	if now-c.behindSince < c.cfg.AcceptAfter {
		return 0
	}
	return lag
}

// jumpForward moves the clock forward by lag, and suspends expiry by age for AcceptAfter. c.mu is held.
func (c *Clock) jumpForward(now, lag time.Duration) time.Duration {
	c.setTime(c.timeAt(now)+int64(lag), now)
	c.isBehind = false
	c.expiryResumesAt = now + c.cfg.AcceptAfter
	return lag
}

// Accept applies an operator's confirmation that the wall clocks are right. A clock that is behind jumps forward at
// once, and expiry by age resumes. It returns the size of the jump. Call it on the leader, whose clock the followers
// copy.
func (c *Clock) Accept() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.cfg.Boottime()
	var by time.Duration
	if lag := c.lag(now); c.running && lag > 0 {
		by = c.jumpForward(now, lag)
	}
	c.expiryResumesAt = 0
	return by
}

// lag returns how far the median of the wall clocks is ahead of the clock. It is negative if the clock is ahead.
func (c *Clock) lag(now time.Duration) time.Duration {
	median, _ := c.medianWall(now)
	return time.Duration(median - c.timeAt(now))
}

// medianWall returns the lower median of the voters' fresh wall clocks, and their number. This node's own always
// counts.
func (c *Clock) medianWall(now time.Duration) (int64, int) {
	walls := c.sortedWalls(now)
	return walls[(len(walls)-1)/2], len(walls)
}

// sortedWalls returns the voters' fresh wall clocks as cluster times, in ascending order.
func (c *Clock) sortedWalls(now time.Duration) []int64 {
	walls := []int64{c.ownWall()}
	for _, v := range c.voters {
		r, ok := c.walls[v]
		if v != c.self && ok && now-r.at <= Fresh {
			walls = append(walls, r.wall+int64(now-r.at)+c.Timeline().Ahead())
		}
	}
	slices.Sort(walls)
	return walls
}

// AgeTrusted reports whether messages may be deleted by age.
func (c *Clock) AgeTrusted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running && c.remainingAgeWait(c.cfg.Boottime()) == 0
}

// AgeWait returns how much longer nothing may be deleted by age. If it is 0 and the clock is running, AgeTrusted is
// true.
func (c *Clock) AgeWait() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.remainingAgeWait(c.cfg.Boottime())
}

func (c *Clock) remainingAgeWait(now time.Duration) time.Duration {
	return max(c.expiryResumesAt-now, 0)
}

// Health is the state of a clock, for operators and for the leader's corrections.
type Health struct {
	Running bool
	// Now is the cluster time, Median the lower median of the wall clocks heard, plus Offset.
	Now, Median int64
	// Heard is the number of wall clocks in the median.
	Heard int
	// Ahead: the clock is ahead of the median by more than Tolerance. It stays so until an operator raises Offset.
	Ahead bool
	// Behind: the clock is behind by more than Tolerance; see AcceptIn.
	Behind bool
	// AcceptIn is the time left until a leader jumps to the median. It is 0 unless Behind.
	AcceptIn time.Duration
	// WallOff: the own wall clock is off the median by more than Tolerance.
	WallOff bool
	// AgeWait is for how much longer nothing is deleted by age.
	AgeWait time.Duration
	// Offset is by how much an operator has confirmed that the clock is ahead.
	Offset time.Duration
	// Split: the wall clocks heard have no median, because the two in the middle differ by more than Tolerance.
	Split bool
	// Spread is how far the earliest and the latest wall clock heard differ.
	Spread time.Duration
	// WallLead is how far the own wall clock, plus Offset, is ahead of the clock.
	WallLead time.Duration
}

// Health returns the current state of the clock.
func (c *Clock) Health() Health {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.cfg.Boottime()
	h := Health{Running: c.running, Now: c.timeAt(now), AgeWait: c.remainingAgeWait(now)}
	h.Median, h.Heard = c.medianWall(now)
	walls := c.sortedWalls(now)
	h.Split = time.Duration(walls[len(walls)/2]-walls[(len(walls)-1)/2]) > c.cfg.Tolerance
	h.Spread = time.Duration(walls[len(walls)-1] - walls[0])
	h.WallLead = time.Duration(c.ownWall() - h.Now)
	h.Offset = time.Duration(c.Timeline().Ahead())
	own := time.Duration(c.ownWall() - h.Median)
	h.WallOff = own.Abs() > c.cfg.Tolerance
	if lag := time.Duration(h.Median - h.Now); c.running {
		h.Ahead = lag < -c.cfg.Tolerance
		h.Behind = lag > c.cfg.Tolerance
	}
	if h.Behind {
		h.AcceptIn = c.cfg.AcceptAfter
		if c.isBehind {
			h.AcceptIn = max(c.cfg.AcceptAfter-(now-c.behindSince), 0)
		}
	}
	return h
}
