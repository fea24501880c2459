package storage

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"
)

// Pebble stalls writes, with its locks held, while it has too many memtables or level 0 tables. On a full disk that stall
// lasts forever, and not even Close ends it. These thresholds disable it, and Store.waitForCapacity waits instead.
const (
	neverMemTables = math.MaxInt16
	neverL0        = math.MaxInt32
)

// waitForCapacity checks the backlog each time 1/backlogCheckShare of a memtable has been committed.
const backlogCheckShare = 4

// flushTracker lets Store.flush fail on a full disk. Pebble retries such a flush until there is free space. Callers do
// not wait for that, and no further flush is requested meanwhile.
type flushTracker struct {
	mu       sync.Mutex      // guards the fields below; never held during a call to Pebble
	pending  <-chan struct{} // closed when the last requested flush completes
	diskFull error           // the ENOSPC error of a flush or compaction; nil again after a successful flush
	failed   chan struct{}   // closed when diskFull is set
}

// setResult records a background write that found the disk full or, if err is nil, a successful flush.
func (f *flushTracker) setResult(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.diskFull = err
	if err != nil && f.failed != nil {
		close(f.failed)
		f.failed = nil
	}
}

// blockedError returns the error that blocks the last requested flush. It returns nil if that flush has completed or can
// still make progress.
func (f *flushTracker) blockedError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	select {
	case <-f.pending:
		return nil
	default:
	}
	if f.pending == nil {
		return nil
	}
	return f.diskFull
}

// nextFailure returns a channel that is closed when a background write next finds the disk full.
func (f *flushTracker) nextFailure() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed == nil {
		f.failed = make(chan struct{})
	}
	return f.failed
}

func (f *flushTracker) setPending(done <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = done
}

func (f *flushTracker) lastError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.diskFull
}

// flush makes everything committed so far durable. It fails on a full disk. It also fails after a fatal error, because
// Pebble may then report a flush as complete that is not on disk (see manifestFS).
func (s *Store) flush(h *handle) error {
	if err := h.writeDeferred(); err != nil {
		return err
	}
	err := h.flushState.blockedError()
	failure := h.flushState.nextFailure()
	var done <-chan struct{}
	if err == nil {
		err = h.rewriteFormatRow() // Pebble would retry an empty flush in a tight loop if it cannot write the manifest
	}
	if err == nil {
		done, err = h.db.AsyncFlush()
	}
	if err != nil {
		return h.wrapCorruption(fmt.Errorf("flush %s: %w", h.path, err))
	}
	h.flushState.setPending(done)
	for {
		select {
		case <-done:
			return s.checkWritable()
		case <-s.failedSignal:
			return s.checkWritable()
		case <-failure:
		}
		if err := h.flushState.lastError(); err != nil {
			return fmt.Errorf("flush %s: %w", h.path, err)
		}
		failure = h.flushState.nextFailure() // a flush has succeeded since the failure, so keep waiting
	}
}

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
	h.uncheckedBytes += size
	if h.uncheckedBytes < s.cfg.MemTableSize/backlogCheckShare {
		return
	}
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
	return m.MemTable.Size > uint64(s.cfg.MemTables)*uint64(s.cfg.MemTableSize) ||
		m.Levels[0].Sublevels >= l0StopWrites && (m.Levels[0].FillFactor >= 1 || m.Compact.NumInProgress > 0)
}

// closeHandle closes a database. It ignores a full disk, because Pebble then writes only the end of an empty write-ahead log.
func (s *Store) closeHandle(h *handle) error {
	defer s.handles.Done()
	err := h.db.Close()
	if errors.Is(err, syscall.ENOSPC) {
		s.log.Debug("closed on a full disk", zap.String("db", h.name), zap.Error(err))
		err = nil
	}
	return errors.Join(err, h.lock.Close())
}

// closeRetired closes a database after its last reference is released, and removes it if a snapshot has replaced it.
func (s *Store) closeRetired(h *handle) error {
	err := s.closeHandle(h)
	if !h.removeOnClose || err != nil {
		return err
	}
	err = removeTree(s.fs, s.cfg.Dir, h.name)
	if errors.Is(err, syscall.ENOSPC) { // the next Open removes the rest
		s.log.Warn("the disk is too full to remove a replaced database; the next start removes it",
			zap.String("db", h.name), zap.Error(err))
		return nil
	}
	return err
}
