package storage

import (
	"math"
	"time"
)

// Pebble stalls writes, with its locks held, while it has too many memtables or level 0 tables. On a full disk that stall
// lasts forever, and not even Close ends it. These thresholds disable it, and Store.waitForCapacity waits instead.
const (
	neverMemTables = math.MaxInt16
	neverL0        = math.MaxInt32
)

// waitForCapacity checks the backlog each time 1/backlogCheckShare of a memtable has been committed.
const backlogCheckShare = 4

// Interrupt wakes commits that wait for flushes or compactions, and keeps later commits from waiting until Resume. They
// go to memory regardless of the backlog. Call it before stopping the goroutine that commits, because on a full disk the
// wait may never end otherwise. Close calls it too.
func (s *Store) Interrupt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isInterrupted {
		s.isInterrupted = true
		close(s.interrupt)
	}
}

// Resume ends an Interrupt.
func (s *Store) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isInterrupted {
		s.isInterrupted = false
		s.interrupt = make(chan struct{})
	}
}

// interrupted returns a channel that Interrupt closes.
func (s *Store) interrupted() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.interrupt
}

// waitForCapacity blocks a commit of size bytes while the database is backlogged. The caller holds commitMu.
func (s *Store) waitForCapacity(h *handle, size int) {
	h.pacer.commits.Add(1)
	h.uncheckedBytes += size
	if h.uncheckedBytes < s.cfg.MemTableSize/backlogCheckShare {
		return
	}
	h.pacer.observeLoad(h.uncheckedBytes, s.hasPiledUp(h))
	h.uncheckedBytes = 0
	for s.isBacklogged(h) {
		select {
		case <-h.progress:
		case <-time.After(time.Second): // a compaction still counts as running when it reports its end
		case <-s.failedSignal:
			return
		case <-s.interrupted():
			return
		}
	}
}

// isBacklogged reports whether too much data awaits a flush or a compaction. Level 0 counts only while a compaction runs
// or is due: tables that each overlap just the next one add sublevels, but Pebble leaves them until there are l0Tables.
func (s *Store) isBacklogged(h *handle) bool {
	m := h.db.Metrics()
	level0 := &m.Levels[0]
	memTablesFull := m.MemTable.Size > uint64(s.cfg.MemTables)*uint64(s.cfg.MemTableSize)
	compacting := level0.FillFactor >= 1 || m.Compact.NumInProgress > 0
	level0Full := level0.Sublevels >= l0StopWrites && compacting
	return memTablesFull || level0Full
}

// hasPiledUp reports whether flushes or compactions are falling behind. That is long before isBacklogged.
func (s *Store) hasPiledUp(h *handle) bool {
	m := h.db.Metrics()
	return m.MemTable.Size > 2*uint64(s.cfg.MemTableSize) || m.Levels[0].Sublevels > l0CompactionThreshold
}
