package storage

import (
	"fmt"
	"sync"
)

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
