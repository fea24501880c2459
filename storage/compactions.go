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
type compactionScheduler struct {
	stopped  func() error           // returns an error once the store has failed
	db       pebble.DBForCompaction // set before any other call
	metrics  func() *pebble.Metrics // set by startScheduling
	granters sync.WaitGroup         // goroutines in grantWaiting
	pause    compactionPause        // its lock is taken after mu

	mu           sync.Mutex
	open, closed bool // guarded by mu
	running      int  // guarded by mu
	granting     bool // guarded by mu; grantWaiting is running
	recheck      bool // guarded by mu; grantWaiting must ask Pebble once more before it returns
}

// startScheduling allows compactions once the database is open, and starts those that are waiting.
func (c *compactionScheduler) startScheduling(db *pebble.DB) {
	c.mu.Lock()
	c.open = true
	c.metrics = db.Metrics
	c.pause.resume = c.grantSoon
	c.mu.Unlock()
	c.grantSoon()
}

// Register remembers the database.
func (c *compactionScheduler) Register(_ int, db pebble.DBForCompaction) { c.db = db }

// Unregister stops scheduling. When it returns, no call to the database is in progress.
func (c *compactionScheduler) Unregister() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.granters.Wait()
	c.pause.end()
}

// TrySchedule allows a compaction if another may start now. Pebble holds its lock.
//
//nolint:ireturn // Pebble's interface
func (c *compactionScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.canStartLocked() {
		return false, nil
	}
	c.running++
	return true, c
}

// UpdateGetAllowedWithoutPermission is called after each flush. Pebble holds its lock.
func (c *compactionScheduler) UpdateGetAllowedWithoutPermission() {
	c.pause.countFlush()
	c.grantSoon()
}

// Started implements pebble.CompactionGrantHandle.
func (c *compactionScheduler) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (c *compactionScheduler) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle. Compactions are not throttled.
func (c *compactionScheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Done ends a compaction and lets the next one begin.
func (c *compactionScheduler) Done() {
	c.mu.Lock()
	c.running--
	c.mu.Unlock()
	c.grantSoon()
}

func (c *compactionScheduler) canStartLocked() bool {
	return c.open && !c.closed && c.stopped() == nil && !c.pause.isActive() &&
		c.running < c.db.GetAllowedWithoutPermission()
}

// grantSoon starts waiting compactions. It uses another goroutine, because the caller may hold the database's lock.
// Unregister waits for that goroutine.
func (c *compactionScheduler) grantSoon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.granting || !c.canStartLocked() {
		c.recheck = c.granting
		return
	}
	c.granting = true
	c.granters.Go(c.grantWaiting)
}

// grantWaiting lets Pebble start compactions until it has none waiting or no more may start.
func (c *compactionScheduler) grantWaiting() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.canStartLocked() {
		c.recheck = false
		c.mu.Unlock()
		level0 := &c.metrics().Levels[0]
		c.pause.observeLevel0(level0.TablesCount, level0.Sublevels)
		c.mu.Lock()
		if !c.canStartLocked() {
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
		if !c.recheck {
			break
		}
	}
	c.granting = false
}
