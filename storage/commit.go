package storage

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// This file commits a Batch: at once (Commit), or merged with the following ones in a deferredBatch (CommitDeferred).

// Deferred commits are written once they hold maxDeferredChanges changes, or 1/deferredShare of a memtable.
const (
	maxDeferredChanges = 1 << 16
	deferredShare      = 8
)

// Commit writes the batch atomically to the memtable, without a sync. A power failure may lose it and all later batches,
// but never leaves a later batch without an earlier one. If a call on the batch was invalid, Commit returns an error and
// writes nothing. After any other error the state is unknown until the store is reopened.
func (b *Batch) Commit() error {
	return b.commitWith(func(h *handle) error {
		if err := h.writeDeferred(); err != nil {
			return err
		}
		return h.applyBatch(b)
	})
}

// CommitDeferred is Commit for a state that is rarely read. It is cheaper, but the next read may first have to write
// the deferred commits. The byte slices passed to the batch must never change. A sequence may be stored twice only by
// ApplyRow or as the remainder of a pack (pack.AppendRest).
func (b *Batch) CommitDeferred() error {
	return b.commitWith(func(h *handle) error {
		changes, size := h.deferred.appendBatch(b)
		if changes < maxDeferredChanges && size < b.store.cfg.MemTableSize/deferredShare {
			return nil
		}
		return h.writeDeferred()
	})
}

// commitWith validates the batch, adds the "applied" row, calls write, and then publishes the store's new position.
func (b *Batch) commitWith(write func(*handle) error) error {
	defer b.Reset()
	s := b.store
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if err := s.checkWritable(); err != nil {
		return err
	}
	h, err := s.acquireWithoutDeferred()
	if err != nil {
		return err
	}
	defer s.release(h)
	next := s.Applied()
	switch {
	case b.err != nil:
		return b.err
	case b.index <= next.Index:
		return fmt.Errorf("storage: commit of entry %d after %d", b.index, next.Index)
	}
	next.Index, next.Term = b.index, b.term
	next.Fence = b.fence
	next.Time = max(next.Time, b.time)
	if b.conf != nil {
		next.ConfIndex, next.Conf = b.confIndex, append([]byte(nil), b.conf...)
	}
	b.putApplied(&next)
	s.waitForCapacity(h, b.encodedSize())
	h.busy.countMessages(b, s.cfg.MemTableSize)
	if err := write(h); err != nil {
		return err
	}
	s.changes.recordBatch(b)
	s.copying.recordBatch(b)
	s.mu.Lock()
	// PublishLocal may have changed Covered meanwhile, on another goroutine.
	next.Covered = s.applied.Covered
	s.applied = next
	s.mu.Unlock()
	return nil
}

// maxKeptBatch is the size up to which Pebble reuses the buffer of a batch.
const maxKeptBatch = 2 * DefaultMemTableSize / deferredShare

// applyBatch writes a batch to Pebble's memtable.
func (h *handle) applyBatch(b *Batch) error {
	pb := h.db.NewBatchWithSize(b.encodedSize(), pebble.WithMaxRetainedSizeBytes(maxKeptBatch))
	if err := b.writeTo(pb, h); err != nil {
		return errors.Join(err, pb.Close())
	}
	if err := h.db.Apply(pb, pebble.NoSync); err != nil {
		return h.wrapCorruption(fmt.Errorf("apply entry %d: %w", b.index, err))
	}
	return pb.Close()
}

// deferredBatch holds the commits that are not in the database yet. Like a memtable, it is lost when the store closes.
type deferredBatch struct {
	pending atomic.Bool // batch is not empty, or err is set

	mu    sync.Mutex // guards the fields below
	batch Batch
	err   error // of a failed write; it is permanent, because the database lacks those commits
}

// appendBatch appends the changes of b, and returns the number and size of all deferred changes.
func (d *deferredBatch) appendBatch(b *Batch) (changes, size int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending.Store(true)
	merged := &d.batch
	offset, order := uint32(len(merged.arena)), merged.changeCount
	merged.arena = append(merged.arena, b.arena...)
	for i := range b.ops {
		for _, o := range b.ops[i] {
			o.keyStart += offset
			o.valueStart += offset
			o.valueEnd += offset
			o.order += order
			merged.ops[i] = append(merged.ops[i], o)
		}
	}
	for _, r := range b.ranges {
		r.start += offset
		r.mid += offset
		r.end += offset
		r.order += order
		merged.ranges = append(merged.ranges, r)
	}
	merged.changeCount += b.changeCount
	merged.externalBytes += b.externalBytes
	merged.index = b.index
	merged.rewrites = merged.rewrites || b.rewrites
	merged.newMessages = !merged.rewrites
	return merged.Len(), merged.encodedSize()
}

// writeDeferred writes the deferred commits as one batch. It never waits for the disk.
func (h *handle) writeDeferred() error {
	d := &h.deferred
	if !d.pending.Load() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil && d.batch.Len() > 0 {
		d.err = h.applyBatch(&d.batch)
	}
	d.batch.Reset()
	d.pending.Store(d.err != nil)
	return d.err
}
