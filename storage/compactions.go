package storage

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// compactionScheduler decides when one database compacts. It allows as many concurrent compactions as Pebble asks for
// (GetAllowedWithoutPermission), and none at these times:
//
//   - before the database is open, because a failed open would remove the files that they use;
//   - after the store has failed, because Pebble would retry each of them forever;
//   - during a compactionPause.
//
// Unlike Pebble's own scheduler, it does not poll every 100 ms. The allowed number changes only after a flush or a
// compaction, and Pebble reports both.
//
// It implements pebble.CompactionScheduler and pebble.CompactionGrantHandle. It never holds its lock during a call that
// takes the database's lock.
type compactions struct {
	stopped func() error           // returns an error once the store has failed
	db      pebble.DBForCompaction // set before any other call
	metrics func() *pebble.Metrics // set by startScheduling
	waiting sync.WaitGroup         // goroutines in grantWaiting
	pause   pause                  // its lock is taken after mu

	mu           sync.Mutex
	open, closed bool // guarded by mu
	running      int  // guarded by mu
	granting     bool // guarded by mu; grantWaiting is running
	again        bool // guarded by mu; grantWaiting must ask Pebble once more before it returns
}

// startScheduling allows compactions once the database is open, and starts those that are waiting.
func (c *compactions) start(db *pebble.DB) {
	c.mu.Lock()
	c.open = true
	c.metrics = db.Metrics
	c.pause.resume = c.grantSoon
	c.mu.Unlock()
	c.grantSoon()
}

// Register remembers the database.
func (c *compactions) Register(_ int, db pebble.DBForCompaction) { c.db = db }

// Unregister stops scheduling. When it returns, no call to the database is in progress.
func (c *compactions) Unregister() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.waiting.Wait()
	c.pause.end()
}

// TrySchedule allows a compaction if another may start now. Pebble holds its lock.
//
//nolint:ireturn // Pebble's interface
func (c *compactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.roomLocked() {
		return false, nil
	}
	c.running++
	return true, c
}

// UpdateGetAllowedWithoutPermission is called after each flush. Pebble holds its lock.
func (c *compactions) UpdateGetAllowedWithoutPermission() {
	c.pause.flushed()
	c.grantSoon()
}

// Started implements pebble.CompactionGrantHandle.
func (c *compactions) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (c *compactions) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle. Compactions are not throttled.
func (c *compactions) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Done ends a compaction and lets the next one begin.
func (c *compactions) Done() {
	c.mu.Lock()
	c.running--
	c.mu.Unlock()
	c.grantSoon()
}

func (c *compactions) roomLocked() bool {
	return c.open && !c.closed && c.stopped() == nil && !c.pause.active() &&
		c.running < c.db.GetAllowedWithoutPermission()
}

// grantSoon starts waiting compactions. It uses another goroutine, because the caller may hold the database's lock.
// Unregister waits for that goroutine.
func (c *compactions) grantSoon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.granting || !c.roomLocked() {
		c.again = c.granting
		return
	}
	c.granting = true
	c.waiting.Go(c.grant)
}

// grantWaiting lets Pebble start compactions until it has none waiting or no more may start.
func (c *compactions) grant() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.roomLocked() {
		c.again = false
		c.mu.Unlock()
		level0 := &c.metrics().Levels[0]
		c.pause.observe(level0.TablesCount, level0.Sublevels)
		c.mu.Lock()
		if !c.roomLocked() {
			break
		}
		c.running++ // counted before the unlock, or TrySchedule could take the same slot
		c.mu.Unlock()
		accepted := c.db.Schedule(c)
		c.mu.Lock()
		if accepted {
			continue
		}
		c.running--
		if !c.again {
			break
		}
	}
	c.granting = false
}
