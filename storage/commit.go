package storage

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// Deferred commits are written once they hold this many changes, or this share of a memtable.
const (
	maxDeferredChanges = 1 << 16
	deferredShare      = 8
)

// Commit writes the batch atomically to the memtable, without a sync. A power failure may lose it and all later batches,
// but never leaves a later batch without an earlier one. If a call on the batch was invalid, Commit returns an error and
// writes nothing. After any other error the state is unknown until the store is reopened.
func (b *Batch) Commit() error {
	return b.commit(func(h *handle) error {
		if err := h.writeDeferred(); err != nil {
			return err
		}
		return h.write(b)
	})
}

// CommitDeferred is Commit for a state that is rarely read. It is cheaper, but the next read may first have to write
// the deferred commits. The byte slices passed to the batch must never change. A sequence may be stored twice only by
// ApplyRow or as the remainder of a pack (pack.AppendRest).
func (b *Batch) CommitDeferred() error {
	return b.commit(func(h *handle) error {
		changes, size := h.deferred.add(b)
		if changes < maxDeferredChanges && size < b.s.cfg.MemTableSize/deferredShare {
			return nil
		}
		return h.writeDeferred()
	})
}

// commitWith validates the batch, adds the "applied" row, calls write, and then publishes the store's new position.
func (b *Batch) commit(write func(*handle) error) error {
	defer b.Reset()
	s := b.s
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if err := s.writable(); err != nil {
		return err
	}
	h, err := s.hold()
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
	s.room(h, b.size())
	h.busy.note(b, s.cfg.MemTableSize)
	if err := write(h); err != nil {
		return err
	}
	s.changes.note(b)
	s.copying.note(b)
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
func (h *handle) write(b *Batch) error {
	pb := h.db.NewBatchWithSize(b.size(), pebble.WithMaxRetainedSizeBytes(maxKeptBatch))
	if err := b.write(pb, h); err != nil {
		return errors.Join(err, pb.Close())
	}
	if err := h.db.Apply(pb, pebble.NoSync); err != nil {
		return h.wrap(fmt.Errorf("apply entry %d: %w", b.index, err))
	}
	return pb.Close()
}

// deferredBatch holds the commits that are not in the database yet. Like a memtable, it is lost when the store closes.
type deferredBatch struct {
	waiting atomic.Bool // batch is not empty, or err is set

	mu    sync.Mutex // guards the fields below
	batch Batch
	err   error // of a failed write; it is permanent, because the database lacks those commits
}

// appendBatch appends the changes of b, and returns the number and size of all deferred changes.
func (d *deferredBatch) add(b *Batch) (changes, size int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting.Store(true)
	all := &d.batch
	offset, order := uint32(len(all.arena)), all.order
	all.arena = append(all.arena, b.arena...)
	for i := range b.ops {
		for _, o := range b.ops[i] {
			o.key += offset
			o.val += offset
			o.end += offset
			o.order += order
			all.ops[i] = append(all.ops[i], o)
		}
	}
	for _, r := range b.ranges {
		r.start += offset
		r.mid += offset
		r.end += offset
		r.order += order
		all.ranges = append(all.ranges, r)
	}
	all.order += b.order
	all.values += b.values
	all.index = b.index
	all.rewrites = all.rewrites || b.rewrites
	all.newMessages = !all.rewrites
	return all.Len(), all.size()
}

// writeDeferred writes the deferred commits as one batch. It never waits for the disk.
func (h *handle) writeDeferred() error {
	d := &h.deferred
	if !d.waiting.Load() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err == nil && d.batch.Len() > 0 {
		d.err = h.write(&d.batch)
	}
	d.batch.Reset()
	d.waiting.Store(d.err != nil)
	return d.err
}
