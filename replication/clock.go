package replication

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/clock"
	"github.com/holdfast-mq/holdfast/replication/logstore"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

const (
	// clockTick is how often a group's clock is checked.
	clockTick = time.Second
	// clockDrift is how far a clock may drift from its persisted state before it is persisted again.
	clockDrift = 100 * time.Millisecond
	// wallOffLimit is how long a leader's wall clock may differ from those of the other voters before it transfers
	// leadership.
	wallOffLimit = 30 * time.Second
	// wallOffRetry is the pause between two attempts at that transfer.
	wallOffRetry = 3 * time.Second
)

func (c *Config) clockDefaults() error {
	if c.Clock.Boottime == nil {
		c.Clock.Boottime, c.bootCeiling = clock.Boottime, clock.Ceiling(clock.Boottime, time.Now)
	}
	if c.Clock.Wall == nil {
		c.Clock.Wall = time.Now
	}
	if c.Clock.BootID == "" {
		id, err := clock.BootID()
		if err != nil {
			return err
		}
		c.Clock.BootID = id
	}
	return nil
}

// groupClock connects a replica's cluster clock to the transport, which synchronizes it, and to the log, which persists
// it.
type groupClock struct {
	*clock.Clock

	cfg     clock.Config
	payload *logstore.SealPayload // nil for a replica without files
	changed chan struct{}         // see Term.TimelineChanged

	loading sync.Mutex // guards version
	version uint64     // of the timeline's row

	mu              sync.Mutex // guards what follows
	running         bool
	offset          int64         // cluster time minus BOOTTIME, as persisted last
	expiryResumesAt time.Duration // BOOTTIME at which deleting by age may begin, as persisted last
}

// newGroupClock continues the clock that is persisted in the log's seals. stored is the highest cluster time of an
// applied entry.
func newGroupClock(cfg clock.Config, payload *logstore.SealPayload, stored int64) (*groupClock, error) {
	c, err := clock.New(cfg)
	if err != nil {
		return nil, err
	}
	if err := c.Restore(payload.Clock()); err != nil {
		return nil, damagef("clock in the log: %v", err)
	}
	c.Stored(stored)
	return &groupClock{Clock: c, cfg: cfg, payload: payload, changed: make(chan struct{}, 1)}, nil
}

func (c *groupClock) timelineVersion() uint64 {
	c.loading.Lock()
	defer c.loading.Unlock()
	return c.version
}

// acceptAfter and tolerance return the settings of those names in clock.Config, with their defaults.
func (c *groupClock) acceptAfter() time.Duration {
	return cmp.Or(c.cfg.AcceptAfter, clock.DefaultAcceptAfter)
}

func (c *groupClock) tolerance() time.Duration {
	return cmp.Or(c.cfg.Tolerance, clock.DefaultTolerance)
}

// persist passes the clock to the log, which writes it with its next seal. It does nothing if the state that it passed
// last still describes the clock.
func (c *groupClock) persist() error {
	now, running := c.Now()
	boot, wait := c.cfg.Boottime(), c.AgeWait()
	offset, resumesAt := now-int64(boot), boot+wait
	c.mu.Lock()
	defer c.mu.Unlock()
	offsetDrift := time.Duration(offset - c.offset).Abs()
	resumeDrift := (resumesAt - c.expiryResumesAt).Abs()
	if running == c.running && offsetDrift < clockDrift && (resumeDrift < clockDrift || wait == 0) {
		return nil
	}
	c.running = running
	c.offset = offset
	c.expiryResumesAt = resumesAt
	return c.payload.SetClock(c.Persist())
}

func (c *groupClock) time() int64 {
	t, _ := c.Now()
	return t
}

// localBeat returns this replica's cluster clock and wall clock, for its peers.
func (c *groupClock) localBeat() transport.Beat {
	b := transport.Beat{AgeWait: int64(c.AgeWait()), Wall: c.cfg.Wall().UnixNano()}
	if t, running := c.Now(); running {
		b.Clock = t
	}
	return b
}

// observeHello records a peer's wall clock, and adopts its cluster clock if none runs here.
func (c *groupClock) observeHello(peer raft.ServerAddress, b transport.Beat) {
	c.ObserveWall(string(peer), b.Wall)
	c.Adopt(b.Clock, time.Duration(b.AgeWait))
}

// followLeader sets the clock to the leader's.
func (c *groupClock) followLeader(b transport.Beat) { c.Observe(b.Clock, time.Duration(b.AgeWait)) }

// Clock returns this replica's cluster clock.
func (g *Group) Clock() *clock.Clock { return g.replica.Load().clock.Clock }

// maintainClock runs every clockTick on every replica and persists its clock. A leader transfers leadership if its wall
// clock has differed from the voters' median for wallOffLimit; off accumulates that time.
func (g *Group) maintainClock(wallOffFor *time.Duration) {
	in := g.instance.Load()
	if in == nil {
		return
	}
	if in.term.Load() == nil {
		_, _ = in.replica.loadTimeline() // a follower needs it only for reports
	}
	if err := in.replica.clock.persist(); err != nil {
		g.log.Warn("cannot persist the cluster clock", zap.Error(err))
	}
	if in.term.Load() == nil || !in.replica.clock.Health().WallOff {
		*wallOffFor = 0
		return
	}
	*wallOffFor += clockTick
	if *wallOffFor < wallOffLimit {
		return
	}
	// Retry until the term ends, because a transfer needs a successor that has caught up at that moment.
	if (*wallOffFor-wallOffLimit)%wallOffRetry == 0 {
		g.log.Warn("this node's wall clock differs from the median of the voters; transferring leadership")
		in.transferInBackground()
	}
}
