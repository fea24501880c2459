package seglog

import (
	"sync/atomic"
	"time"
)

// counters are the source of Stats. They are updated without a lock.
type counters struct {
	entries, batches, bytes, seals, rotations, syncs atomic.Uint64
	tailReads, diskReads                             atomic.Uint64
	lastSync, maxSync, syncTime                      atomic.Int64
}

func (c *counters) recordSync(d time.Duration) {
	c.syncs.Add(1)
	c.syncTime.Add(int64(d))
	c.lastSync.Store(int64(d))
	if int64(d) > c.maxSync.Load() {
		c.maxSync.Store(int64(d)) // only the writer stores
	}
}

// Stats holds counts since Open, and current sizes.
type Stats struct {
	// Segments counts the live segments, Spares the files kept for reuse, and Ready those prepared for the next rotation.
	Segments, Spares, Ready int
	// DiskBytes is the size of all these files. LiveBytes is the result of Log.Bytes.
	DiskBytes, LiveBytes int64
	// TailEntries and TailBytes describe the entries cached in memory.
	TailEntries int
	TailBytes   int64
	// Entries, Batches, BatchBytes and Seals count the writes, and Rotations the switches to a new segment.
	Entries, Batches, BatchBytes, Seals, Rotations uint64
	// Syncs is the number of data syncs of segments; LastSync, MaxSync and SyncTime (the sum) are their
	// durations.
	Syncs                       uint64
	LastSync, MaxSync, SyncTime time.Duration
	// TailReads and DiskReads count the calls of Get that were served from memory and from disk.
	TailReads, DiskReads uint64
	// Failed is the cause once the log has failed.
	Failed error
}

// Stats returns a snapshot of the counters.
func (l *Log) Stats() Stats {
	c := &l.counters
	s := Stats{
		Entries: c.entries.Load(), Batches: c.batches.Load(), BatchBytes: c.bytes.Load(),
		Seals: c.seals.Load(), Rotations: c.rotations.Load(), Syncs: c.syncs.Load(),
		LastSync: time.Duration(c.lastSync.Load()), MaxSync: time.Duration(c.maxSync.Load()),
		SyncTime:  time.Duration(c.syncTime.Load()),
		TailReads: c.tailReads.Load(), DiskReads: c.diskReads.Load(),
	}
	if err := l.failed.Load(); err != nil {
		s.Failed = *err
	}
	l.view.mu.RLock()
	s.Segments, s.LiveBytes = len(l.view.state.segments), l.view.state.liveBytes()
	s.TailEntries, s.TailBytes = l.view.tail.count, l.view.tail.bytes
	for _, seg := range l.view.state.segments {
		s.DiskBytes += seg.size
	}
	l.view.mu.RUnlock()
	l.pool.mu.Lock()
	s.Spares, s.Ready = len(l.pool.spares), len(l.pool.ready)
	s.DiskBytes += int64(s.Spares+s.Ready) * l.pool.size
	l.pool.mu.Unlock()
	return s
}
