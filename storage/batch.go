package storage

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// shortRange is the longest range of sequences that is deleted row by row. Many range tombstones slow every reader
// more than a few point tombstones do.
const shortRange = 8

// shortMessageRange is shortRange for messages. A queue under a steady load deletes that many in every envelope, and the
// first read after each range tombstone sorts all those of the memtable. Readers start above these rows.
const shortMessageRange = 32

// maxBatch limits the bytes in a batch's arena, because offsets into it have 32 bits.
const maxBatch = math.MaxUint32

// Batch collects the row changes of one or more Raft entries and commits them atomically. Changes of the same row take
// effect in the order in which they were made. Byte slices passed to it must not change before Commit returns. After
// Commit it is empty and can be reused. It is not safe for concurrent use.
type Batch struct {
	store *Store

	// arena holds the keys, and the values that this package encodes. Operations refer to it by offset, because it
	// moves as it grows.
	arena         []byte
	ops           [len(prefixOrder)][]rowOp // one list for each key prefix
	ranges        []rangeOp
	changeCount   uint32                    // number of changes so far
	externalBytes int                       // total size of the values outside the arena
	sortBuffer    []sortEntry               // reused by sortedByKey
	metaRows      map[string]record.MetaRow // the changed meta rows, for Meta
	puts          messagePuts
	err           error // the first invalid call; Commit returns it

	newMessages bool // every put of a message row creates that row; see CommitDeferred
	rewrites    bool // a put may overwrite a message row: from ApplyRow, or with the remainder of a pack

	// Set by SetApplied and SetConf.
	index, term uint64
	fence       record.Fence
	time        int64
	confIndex   uint64
	conf        []byte
}

// rowOp is a put or a delete of one row.
type rowOp struct {
	keyStart, valueStart, valueEnd uint32 // offsets in the arena; the value directly follows the key
	order                          uint32 // position among all changes of the batch, from 1
	isDelete                       bool
	external                       []byte // the caller's slice; if it is set, it is the value
}

// rangeOp deletes a range of keys.
type rangeOp struct {
	start, mid, end uint32 // arena[start:mid] is the lower bound, and arena[mid:end] the exclusive upper bound
	order           uint32 // as in rowOp
	// wholePrefix marks a delete of all keys with a prefix, as for a stream or consumer. It often has few rows or none.
	wholePrefix bool
}

// NewBatch returns an empty batch.
func (s *Store) NewBatch() *Batch { return &Batch{store: s} }

// Len returns the number of changes so far.
func (b *Batch) Len() int { return int(b.changeCount) }

func (b *Batch) setError(err error) {
	if b.err == nil {
		b.err = err
	}
}

// addPut adds a put. The caller has appended the key to the arena at start, and then the value at val, unless the value
// is external.
func (b *Batch) addPut(start, val int, external []byte) { b.addOp(start, val, external, false) }

// addDelete adds a delete of the key that the caller has appended to the arena at start.
func (b *Batch) addDelete(start int) { b.addOp(start, len(b.arena), nil, true) }

func (b *Batch) addOp(start, val int, external []byte, isDelete bool) {
	if len(b.arena) > maxBatch {
		b.setError(fmt.Errorf("storage: batch of more than %d bytes of keys", uint64(maxBatch)))
		return
	}
	i := prefixIndex(b.arena[start])
	b.changeCount++
	b.externalBytes += len(external)
	b.ops[i] = append(b.ops[i], rowOp{
		keyStart: uint32(start), valueStart: uint32(val), valueEnd: uint32(len(b.arena)),
		order: b.changeCount, isDelete: isDelete, external: external,
	})
}

// addRangeDelete adds a delete of the keys from arena[start:mid] up to, but excluding, arena[mid:].
func (b *Batch) addRangeDelete(start, mid int) {
	if len(b.arena) > maxBatch {
		b.setError(fmt.Errorf("storage: batch of more than %d bytes of keys", uint64(maxBatch)))
		return
	}
	b.changeCount++
	b.ranges = append(b.ranges, rangeOp{
		start: uint32(start), mid: uint32(mid), end: uint32(len(b.arena)), order: b.changeCount,
	})
}

// deletePrefix deletes every row whose key starts with arena[start:].
func (b *Batch) deletePrefix(start int) {
	mid := len(b.arena)
	b.arena = appendSuccessor(b.arena, b.arena[start:mid])
	b.addRangeDelete(start, mid)
	if b.err == nil {
		b.ranges[len(b.ranges)-1].wholePrefix = true
	}
}

// deleteSequences deletes the rows whose keys are arena[start:] followed by a sequence from first to last, inclusive.
// Up to short rows are deleted one by one.
func (b *Batch) deleteSequences(start int, first, last, short uint64) {
	prefix := len(b.arena) - start
	switch {
	case first > last:
		b.setError(fmt.Errorf("storage: range from %d to %d", first, last))
	case last-first < short:
		for seq := first; ; seq++ {
			at := len(b.arena)
			b.arena = append(b.arena, b.arena[start:start+prefix]...)
			b.arena = binary.BigEndian.AppendUint64(b.arena, seq)
			b.addDelete(at)
			if seq == last {
				return
			}
		}
	default:
		b.arena = binary.BigEndian.AppendUint64(b.arena, first)
		mid := len(b.arena)
		if last == math.MaxUint64 {
			b.arena = appendSuccessor(b.arena, b.arena[start:start+prefix])
		} else {
			b.arena = append(b.arena, b.arena[start:start+prefix]...)
			b.arena = binary.BigEndian.AppendUint64(b.arena, last+1)
		}
		b.addRangeDelete(start, mid)
	}
}

// PutMeta stores a meta row.
func (b *Batch) PutMeta(row record.MetaRow) {
	at := len(b.arena)
	b.arena = metaRowKey(b.arena, row.Key)
	val := len(b.arena)
	b.arena = appendMetaRow(b.arena, &row)
	b.addPut(at, val, nil)
	b.rememberMetaRow(row)
}

// DeleteMeta removes a meta row.
func (b *Batch) DeleteMeta(key string) {
	at := len(b.arena)
	b.arena = metaRowKey(b.arena, key)
	b.addDelete(at)
	b.rememberMetaRow(record.MetaRow{Key: key})
}

func (b *Batch) rememberMetaRow(row record.MetaRow) {
	if b.metaRows == nil {
		b.metaRows = make(map[string]record.MetaRow)
	}
	b.metaRows[row.Key] = row
}

// Meta returns a meta row, including the changes of this batch. Version is 0 if the row does not exist.
func (b *Batch) Meta(key string) (record.MetaRow, error) {
	if row, ok := b.metaRows[key]; ok {
		return row, nil
	}
	return b.store.Meta(key)
}

// SetApplied sets the last Raft entry that the batch includes. Every batch needs it, with a higher index than the
// previous batch. time is the cluster time of the last envelope; the store keeps the highest time.
func (b *Batch) SetApplied(index, term uint64, fence record.Fence, time int64) {
	b.index, b.term = index, term
	b.fence = fence
	b.time = max(b.time, time)
}

// SetConf stores the group's configuration, and the index of the Raft entry that contains it.
func (b *Batch) SetConf(index uint64, conf []byte) { b.confIndex, b.conf = index, conf }

// Reset empties the batch without committing it.
func (b *Batch) Reset() {
	arena, ranges := b.arena[:0], b.ranges[:0]
	if cap(arena) > maxKeptArena {
		arena, ranges = nil, nil
	}
	ops := b.ops
	for i := range ops {
		clear(ops[i]) // releases the caller's slices
		ops[i] = ops[i][:0]
		if arena == nil {
			ops[i] = nil
		}
	}
	*b = Batch{store: b.store, arena: arena, ops: ops, ranges: ranges, sortBuffer: b.sortBuffer[:0]}
}

// maxKeptArena is the arena size up to which Reset keeps a batch's memory for reuse.
const maxKeptArena = 4 << 20

// putApplied adds the "applied" row, and the "conf" row if the batch changes the configuration.
func (b *Batch) putApplied(a *Applied) {
	at := len(b.arena)
	b.arena = storeKey(b.arena, rowApplied)
	val := len(b.arena)
	b.arena = appendApplied(b.arena, a)
	b.addPut(at, val, nil)
	if b.conf == nil {
		return
	}
	at = len(b.arena)
	b.arena = storeKey(b.arena, rowConf)
	val = len(b.arena)
	b.arena = append(binary.BigEndian.AppendUint64(b.arena, a.ConfIndex), a.Conf...)
	b.addPut(at, val, nil)
}

const metaRowFixedSize = 8 + record.ProposalIDSize

func appendMetaRow(dst []byte, row *record.MetaRow) []byte {
	dst = binary.BigEndian.AppendUint64(dst, row.Version)
	dst = append(dst, row.Author[:]...)
	return append(dst, row.Value...)
}

func parseMetaRow(key string, v []byte) (record.MetaRow, error) {
	if len(v) < metaRowFixedSize {
		return record.MetaRow{}, fmt.Errorf("%w: row of %d bytes", record.ErrFormat, len(v))
	}
	row := record.MetaRow{Key: key, Version: binary.BigEndian.Uint64(v)}
	row.Value = append([]byte{}, v[metaRowFixedSize:]...)
	copy(row.Author[:], v[8:])
	return row, nil
}
