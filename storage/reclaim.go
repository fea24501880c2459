package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// The limits of Reclaim scale with Config.MemTableSize, as the sizes of new tables do.
const (
	// A compaction must free at least 1/reclaimMinShare of a memtable.
	reclaimMinShare = 32
	// A span with more than reclaimMaxMemTables memtables of live messages is not compacted at once. A compaction rewrites
	// them before it frees any space, and the disk is nearly full.
	reclaimMaxMemTables = 2
	// jobRowBytes estimates the size of a job queue's index for each stored job.
	jobRowBytes = 128
)

// Reclaim frees the disk space of deleted messages. Pebble does that automatically only after many more writes, which a
// nearly full disk does not allow.
//
// It compacts the key spans whose tables take more than twice the live bytes that the streams' counters show. It keeps no
// state, so it does not matter how or when the messages were deleted. If ctx ends, Reclaim stops early, and the space
// freed so far stays free.
func (s *Store) Reclaim(ctx context.Context) error {
	if err := s.checkWritable(); err != nil {
		return err
	}
	messages, err := s.streamBoundaries(prefixMessage)
	if err != nil {
		return err
	}
	jobs, err := s.streamBoundaries(prefixJob)
	if err != nil {
		return err
	}
	h, err := s.acquire()
	if err != nil {
		return err
	}
	defer s.release(h)
	unblock := h.compactions.pause.block()
	defer unblock()
	h.pacer.reclaims.Add(1)
	defer h.pacer.reclaims.Add(-1)
	memTable := uint64(s.cfg.MemTableSize)
	r := reclaimer{db: h.db, minFreed: memTable / reclaimMinShare, maxLive: memTable * reclaimMaxMemTables}
	return h.wrapCorruption(errors.Join(r.compactBetween(ctx, messages), r.compactBetween(ctx, jobs)))
}

// boundary is a key at which the message rows or job index rows of a stream begin or end.
type boundary struct {
	prefix byte
	stream record.StreamID
	seq    uint64
	live   uint64 // live bytes before it under this prefix, summed over all streams
}

func (e boundary) key() []byte {
	return binary.BigEndian.AppendUint64(appendStream(nil, e.prefix, e.stream), e.seq)
}

// streamBoundaries returns the boundaries of all non-empty streams in key order, between the lowest and highest
// possible key.
func (s *Store) streamBoundaries(prefix byte) ([]boundary, error) {
	boundaries, live := []boundary{{prefix: prefix}}, uint64(0)
	err := s.Streams(func(r record.StoredStream) bool {
		state := &r.State
		if state.Messages == 0 {
			return true
		}
		from := boundary{prefix: prefix, stream: r.ID, seq: state.FirstSeq, live: live}
		to := boundary{prefix: prefix, stream: r.ID, seq: state.LastSeq + 1, live: live + state.Bytes}
		if prefix == prefixJob {
			from.seq, to.seq = 0, math.MaxUint64
			to.live = live + state.Messages*jobRowBytes
		}
		boundaries = append(boundaries, from, to)
		live = to.live
		return true
	})
	return append(boundaries, boundary{prefix, math.MaxUint32, math.MaxUint64, live}), err
}

// reclaimer finds and compacts the spans that are worth a compaction.
type reclaimer struct {
	db       *pebble.DB
	minFreed uint64 // bytes that a compaction must free
	maxLive  uint64 // live bytes that a compaction may rewrite
}

func (r reclaimer) worthCompacting(used, live uint64) bool {
	return live <= r.maxLive && r.mostlyDeleted(used, live)
}

// mostlyDeleted reports whether tables of used bytes are more than half deleted rows, by at least minFreed.
func (r reclaimer) mostlyDeleted(used, live uint64) bool { return used >= 2*live+r.minFreed }

// compactBetween compacts from the first boundary to the last if that is worthwhile, and otherwise tries each half. Many
// small queues thus share one compaction, and the deleted rows at the start of a large queue are still found.
func (r reclaimer) compactBetween(ctx context.Context, boundaries []boundary) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	from, to := boundaries[0], boundaries[len(boundaries)-1]
	used, err := r.db.EstimateDiskUsage(from.key(), to.key())
	if err != nil {
		return err
	}
	live := to.live - from.live
	if r.worthCompacting(used, live) {
		return r.db.Compact(ctx, from.key(), to.key(), false)
	}
	withinStream := len(boundaries) == 2 && from.prefix == prefixMessage && from.stream == to.stream
	if withinStream && r.mostlyDeleted(used, live) {
		return r.compactInParts(ctx, from, to)
	}
	if used < r.minFreed || len(boundaries) == 2 {
		return nil
	}
	mid := len(boundaries) / 2
	return errors.Join(r.compactBetween(ctx, boundaries[:mid+1]), r.compactBetween(ctx, boundaries[mid:]))
}

// compactInParts compacts the messages of a large stream in parts that fit on the disk. It is for deleted messages that
// lie between live ones, as they do after a delayed job.
func (r reclaimer) compactInParts(ctx context.Context, from, to boundary) error {
	used, err := r.db.EstimateDiskUsage(from.key(), to.key())
	err = errors.Join(err, ctx.Err())
	if err != nil || used == 0 {
		return err
	}
	if used <= r.maxLive || to.seq-from.seq < 2 {
		return r.db.Compact(ctx, from.key(), to.key(), false)
	}
	mid := from
	mid.seq += (to.seq - from.seq) / 2
	if err := r.compactInParts(ctx, from, mid); err != nil {
		return err
	}
	return r.compactInParts(ctx, mid, to)
}
