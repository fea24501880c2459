package storage

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// shortRange is up to how many rows a range is deleted by points: many range
// tombstones cost every reader more than a few point tombstones.
const shortRange = 8

// maxBatch bounds the keys and fixed values of one batch, bytes.
const maxBatch = math.MaxUint32

// Batch gathers the changes of one apply and commits them as one. Changes of the
// same row count in the order they were made; see Commit for what is written.
// Byte slices given to it must not change before Commit returns. It is empty
// again after Commit and may be used further. Not safe for concurrent use.
type Batch struct {
	s *Store

	// arena holds keys and fixed values; ops refer to it by offset, since it moves as it grows.
	arena  []byte
	ops    [len(prefixOrder)][]op
	ranges []rangeOp
	order  uint32  // changes so far
	values int     // bytes of the caller's slices
	places []place // reused by inOrder
	rows   map[string]record.MetaRow
	err    error // the first misuse; Commit returns it

	newMessages bool // no message was stored before; see CommitDeferred
	rewrites    bool // it may put a message row again: by ApplyRow, or as the rest of a pack

	index, term uint64
	fence       record.Fence
	time        int64
	confIndex   uint64
	conf        []byte
}

// op is a put or a delete of one row.
type op struct {
	key, val, end uint32 // arena[key:val] is the key, arena[val:end] the value unless ext is set
	order         uint32
	del           bool
	ext           []byte // the caller's
}

// rangeOp deletes the keys from start to before end.
type rangeOp struct {
	start, mid, end uint32 // arena[start:mid] and arena[mid:end]
	order           uint32
	// whole marks the removal of a consumer or a stream, which often has few rows or none.
	whole bool
}

// NewBatch returns an empty batch.
func (s *Store) NewBatch() *Batch { return &Batch{s: s} }

// Len returns the number of changes so far.
func (b *Batch) Len() int { return int(b.order) }

func (b *Batch) fail(err error) {
	if b.err == nil {
		b.err = err
	}
}

// put ends an op whose key starts at arena[start:] and whose value starts at val.
func (b *Batch) put(start, val int, ext []byte) { b.add(start, val, ext, false) }

func (b *Batch) del(start int) { b.add(start, len(b.arena), nil, true) }

func (b *Batch) add(start, val int, ext []byte, del bool) {
	if len(b.arena) > maxBatch {
		b.fail(fmt.Errorf("storage: batch of more than %d bytes of keys", uint64(maxBatch)))
		return
	}
	i := prefixIndex(b.arena[start])
	b.order++
	b.values += len(ext)
	b.ops[i] = append(b.ops[i], op{
		key: uint32(start), val: uint32(val), end: uint32(len(b.arena)), order: b.order, del: del, ext: ext,
	})
}

func (b *Batch) delRange(start, mid int) {
	if len(b.arena) > maxBatch {
		b.fail(fmt.Errorf("storage: batch of more than %d bytes of keys", uint64(maxBatch)))
		return
	}
	b.order++
	b.ranges = append(b.ranges, rangeOp{
		start: uint32(start), mid: uint32(mid), end: uint32(len(b.arena)), order: b.order,
	})
}

// delPrefix deletes every row whose key starts with arena[start:].
func (b *Batch) delPrefix(start int) {
	mid := len(b.arena)
	b.arena = appendSuccessor(b.arena, b.arena[start:mid])
	b.delWhole(start, mid)
}

func (b *Batch) delWhole(start, mid int) {
	if b.delRange(start, mid); b.err == nil {
		b.ranges[len(b.ranges)-1].whole = true
	}
}

// delSeqs deletes the rows whose keys are arena[start:] followed by a sequence of first to last.
func (b *Batch) delSeqs(start int, first, last uint64) {
	prefix := len(b.arena) - start
	switch {
	case first > last:
		b.fail(fmt.Errorf("storage: range from %d to %d", first, last))
	case last-first < shortRange:
		for seq := first; ; seq++ {
			at := len(b.arena)
			b.arena = append(b.arena, b.arena[start:start+prefix]...)
			b.arena = binary.BigEndian.AppendUint64(b.arena, seq)
			b.del(at)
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
		b.delRange(start, mid)
	}
}

// PutMeta stores a row of group 0.
func (b *Batch) PutMeta(row record.MetaRow) {
	at := len(b.arena)
	b.arena = rowKey(b.arena, row.Key)
	val := len(b.arena)
	b.arena = appendRow(b.arena, &row)
	b.put(at, val, nil)
	b.note(row)
}

// DeleteMeta removes a row of group 0.
func (b *Batch) DeleteMeta(key string) {
	at := len(b.arena)
	b.arena = rowKey(b.arena, key)
	b.del(at)
	b.note(record.MetaRow{Key: key})
}

func (b *Batch) note(row record.MetaRow) {
	if b.rows == nil {
		b.rows = make(map[string]record.MetaRow)
	}
	b.rows[row.Key] = row
}

// Meta returns a row of group 0 as it is after the changes of this batch; Version 0 = no such row.
func (b *Batch) Meta(key string) (record.MetaRow, error) {
	if row, ok := b.rows[key]; ok {
		return row, nil
	}
	return b.s.Meta(key)
}

// SetApplied says which entry the batch reaches. Every batch needs it, with a
// higher index than the one before. time is the cluster time of the last
// envelope; the highest one is kept.
func (b *Batch) SetApplied(index, term uint64, fence record.Fence, time int64) {
	b.index, b.term, b.fence, b.time = index, term, fence, max(b.time, time)
}

// SetConf stores the group's configuration, written by the entry index.
func (b *Batch) SetConf(index uint64, conf []byte) { b.confIndex, b.conf = index, conf }

// Reset empties the batch without committing it.
func (b *Batch) Reset() {
	arena, ranges := b.arena[:0], b.ranges[:0]
	if cap(arena) > keepArena {
		arena, ranges = nil, nil
	}
	ops := b.ops
	for i := range ops {
		clear(ops[i]) // lets go of the caller's slices
		ops[i] = ops[i][:0]
		if arena == nil {
			ops[i] = nil
		}
	}
	*b = Batch{s: b.s, arena: arena, ops: ops, ranges: ranges, places: b.places[:0]}
}

// keepArena is up to which size a batch keeps its memory for the next use.
const keepArena = 4 << 20

func (b *Batch) putApplied(a *Applied) {
	at := len(b.arena)
	b.arena = metaKey(b.arena, metaApplied)
	val := len(b.arena)
	b.arena = appendApplied(b.arena, a)
	b.put(at, val, nil)
	if b.conf == nil {
		return
	}
	at = len(b.arena)
	b.arena = metaKey(b.arena, metaConf)
	val = len(b.arena)
	b.arena = append(binary.BigEndian.AppendUint64(b.arena, a.ConfIndex), a.Conf...)
	b.put(at, val, nil)
}

const rowFixed = 8 + record.ProposalIDSize

func appendRow(dst []byte, row *record.MetaRow) []byte {
	dst = binary.BigEndian.AppendUint64(dst, row.Version)
	dst = append(dst, row.Author[:]...)
	return append(dst, row.Value...)
}

func parseRow(key string, v []byte) (record.MetaRow, error) {
	if len(v) < rowFixed {
		return record.MetaRow{}, fmt.Errorf("%w: row of %d bytes", record.ErrFormat, len(v))
	}
	row := record.MetaRow{Key: key, Version: binary.BigEndian.Uint64(v)}
	row.Value = append([]byte{}, v[rowFixed:]...)
	copy(row.Author[:], v[8:])
	return row, nil
}
