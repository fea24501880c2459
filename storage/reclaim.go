package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// The bounds of Reclaim follow Config.MemTableSize, as the sizes of new tables do.
const (
	// reclaimLeastPart: less than this part of a memtable is not worth a compaction.
	reclaimLeastPart = 32
	// reclaimMostTables: a span with more memtables of live messages is not compacted as a whole. They are written anew
	// before any room comes back, on a disk that has little.
	reclaimMostTables = 2
	// jobRowBytes estimates what the index of a job queue takes for each stored job.
	jobRowBytes = 128
)

// Reclaim gives the room of deleted messages back to the disk. Pebble does that by itself only when much more is written,
// which a disk that is short of space does not allow.
//
// It compacts the spans of messages whose tables take more than twice what the streams' counters say is left in them.
// Nothing is remembered for that, so it is no matter how messages were deleted, or by which process. Reclaim ends early
// with ctx, and then has done a part.
func (s *Store) Reclaim(ctx context.Context) error {
	if err := s.writable(); err != nil {
		return err
	}
	messages, err := s.edges(prefixMessage)
	if err != nil {
		return err
	}
	jobs, err := s.edges(prefixJob)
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
	table := uint64(s.cfg.MemTableSize)
	r := reclaim{db: h.db, least: table / reclaimLeastPart, most: table * reclaimMostTables}
	return h.wrap(errors.Join(r.between(ctx, messages), r.between(ctx, jobs)))
}

// edge is a place among the message rows, or the rows of job indexes, where those of a stream begin or end.
type edge struct {
	prefix byte
	stream record.StreamID
	seq    uint64
	live   uint64 // bytes of the messages before it, of all streams
}

func (e edge) key() []byte {
	return binary.BigEndian.AppendUint64(appendStream(nil, e.prefix, e.stream), e.seq)
}

// edges returns all of them in the order of keys, between the lowest and the highest place there can be.
func (s *Store) edges(prefix byte) ([]edge, error) {
	edges, live := []edge{{prefix: prefix}}, uint64(0)
	err := s.Streams(func(r StreamRow) bool {
		if st := &r.State; st.Messages > 0 {
			from, to := edge{prefix, r.ID, st.FirstSeq, live}, edge{prefix, r.ID, st.LastSeq + 1, live + st.Bytes}
			if prefix == prefixJob {
				from.seq, to.seq, to.live = 0, math.MaxUint64, live+st.Messages*jobRowBytes
			}
			edges, live = append(edges, from, to), to.live
		}
		return true
	})
	return append(edges, edge{prefix, math.MaxUint32, math.MaxUint64, live}), err
}

// reclaim looks for spans that are worth a compaction.
type reclaim struct {
	db    *pebble.DB
	least uint64 // bytes that one must give back
	most  uint64 // bytes that may be alive in one
}

func (r reclaim) worth(used, live uint64) bool { return live <= r.most && used >= 2*live+r.least }

// between compacts from the first edge to the last, or else looks at each half: many small queues are one compaction, and
// the dead head of a large one is found all the same.
func (r reclaim) between(ctx context.Context, edges []edge) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	from, to := edges[0], edges[len(edges)-1]
	used, err := r.db.EstimateDiskUsage(from.key(), to.key())
	if err != nil {
		return err
	}
	if r.worth(used, to.live-from.live) {
		return r.db.Compact(ctx, from.key(), to.key(), false)
	}
	if len(edges) == 2 && from.prefix == prefixMessage && from.stream == to.stream && used >= 2*(to.live-from.live)+r.least {
		return r.inParts(ctx, from, to)
	}
	if used < r.least || len(edges) == 2 {
		return nil
	}
	mid := len(edges) / 2
	return errors.Join(r.between(ctx, edges[:mid+1]), r.between(ctx, edges[mid:]))
}

// inParts compacts the messages of a large stream in parts that fit the disk. Its dead messages lie between live ones, as
// they do behind a delayed job.
func (r reclaim) inParts(ctx context.Context, from, to edge) error {
	used, err := r.db.EstimateDiskUsage(from.key(), to.key())
	if err = errors.Join(err, ctx.Err()); err != nil || used == 0 {
		return err
	}
	if used <= r.most || to.seq-from.seq < 2 {
		return r.db.Compact(ctx, from.key(), to.key(), false)
	}
	mid := from
	mid.seq += (to.seq - from.seq) / 2
	if err := r.inParts(ctx, from, mid); err != nil {
		return err
	}
	return r.inParts(ctx, mid, to)
}
