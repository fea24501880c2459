package storage

import (
	"bytes"
	"container/heap"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// writeTo copies the batch into a Pebble batch. It writes every range delete first. Then it writes, in key order, the last
// change of each row, unless a later range delete covers that row.
//
// This yields the same state as applying the changes in their original order, because only the last change of a row
// matters. Inserting sorted keys into the memtable costs a third as much, and a row that every envelope rewrites is
// written only once.
func (b *Batch) writeTo(pb *pebble.Batch, h *handle) error {
	slices.SortFunc(b.ranges, func(x, y rangeOp) int {
		return bytes.Compare(b.arena[x.start:x.mid], b.arena[y.start:y.mid])
	})
	if err := b.writeRanges(pb, h); err != nil {
		return err
	}
	cover, run := rangeCoverage{batch: b}, subjectRun{}
	for i := range b.ops {
		ops := b.ops[i]
		sorted := b.sortedByKey(ops)
		for len(sorted) > 0 {
			first, n := &ops[sorted[0].op], 1
			key := b.keyOf(first)
			for n < len(sorted) && bytes.Equal(key, b.keyOf(&ops[sorted[n].op])) {
				n++
			}
			last := &ops[sorted[n-1].op]
			sorted = sorted[n:]
			rangeOrder, covered := cover.lastCovering(key)
			// A range delete makes an earlier put of its rows unnecessary, and any delete of them.
			superseded := covered && (last.isDelete || last.order < rangeOrder)
			// A row that this batch creates and deletes never reaches the database, so it needs no tombstone.
			transient := last.isDelete && !first.isDelete && b.createsRow(key)
			if superseded || transient {
				continue
			}
			if err := b.writeOp(pb, last, &run); err != nil {
				return err
			}
		}
	}
	return run.writeDeletes(pb)
}

// createsRow reports whether a put of this key always creates its row.
func (b *Batch) createsRow(key []byte) bool {
	return b.newMessages && (key[0] == prefixMessage || key[0] == prefixSubject)
}

func (b *Batch) keyOf(o *rowOp) []byte { return b.arena[o.keyStart:o.valueStart] }

// writeOp writes one operation. Deletes of subject rows are collected in run, which is written before any other operation.
func (b *Batch) writeOp(pb *pebble.Batch, o *rowOp, run *subjectRun) error {
	if o.isDelete && b.arena[o.keyStart] == prefixSubject {
		return run.addKey(pb, b.keyOf(o))
	}
	if err := run.writeDeletes(pb); err != nil {
		return err
	}
	switch {
	case o.isDelete:
		return pb.Delete(b.keyOf(o), nil)
	case o.external != nil:
		return pb.Set(b.keyOf(o), o.external, nil)
	default:
		return pb.Set(b.keyOf(o), b.arena[o.valueStart:o.valueEnd], nil)
	}
}

// minSubjectRun is the number of rows from which a subjectRun is deleted as a range.
const minSubjectRun = 1024

// A subjectRun collects deletes of one subject's rows with consecutive sequences. No other row can lie between them.
type subjectRun struct {
	first []byte
	rows  uint64
}

// addKey extends the run, or writes it and starts a new one. Keys must be added in ascending order.
func (r *subjectRun) addKey(pb *pebble.Batch, key []byte) error {
	if r.rows > 0 && trailingUint64(key) == trailingUint64(r.first)+r.rows &&
		bytes.Equal(key[:len(key)-8], r.first[:len(r.first)-8]) {
		r.rows++
		return nil
	}
	err := r.writeDeletes(pb)
	r.first, r.rows = append(r.first[:0], key...), 1
	return err
}

// writeDeletes deletes the rows and empties the run.
func (r *subjectRun) writeDeletes(pb *pebble.Batch) error {
	rows := r.rows
	if rows == 0 {
		return nil
	}
	r.rows = 0
	subject, seq := r.first[:len(r.first)-8], trailingUint64(r.first)
	if rows >= minSubjectRun {
		last := binary.BigEndian.AppendUint64(bytes.Clone(subject), seq+rows-1)
		return pb.DeleteRange(r.first, append(last, 0), nil)
	}
	for i := range rows {
		if err := pb.Delete(binary.BigEndian.AppendUint64(subject, seq+i), nil); err != nil {
			return err
		}
	}
	return nil
}

// writeRanges writes the range deletes, which must be sorted. It merges those that overlap or are adjacent.
func (b *Batch) writeRanges(pb *pebble.Batch, h *handle) error {
	for i := 0; i < len(b.ranges); {
		start := b.arena[b.ranges[i].start:b.ranges[i].mid]
		end := b.arena[b.ranges[i].mid:b.ranges[i].end]
		whole := b.ranges[i].wholePrefix
		for i++; i < len(b.ranges); i++ {
			r := &b.ranges[i]
			if bytes.Compare(b.arena[r.start:r.mid], end) > 0 {
				break
			}
			if e := b.arena[r.mid:r.end]; bytes.Compare(e, end) > 0 {
				end = e
			}
		}
		if whole && h.deleteByPoints(pb, start, end) {
			continue
		}
		if err := pb.DeleteRange(start, end, nil); err != nil {
			return err
		}
	}
	return nil
}

// fewRows bounds the rows, deleted ones included, of a range that deleteByPoints handles. The bound for message IDs is
// higher, because every stream that has them deletes a generation in each duplicate window.
const (
	fewRows = 64
	fewIDs  = 1024
)

// deleteByPoints deletes the rows of a range one by one if it has few, and reports whether it did. This avoids a range
// tombstone: after each new one, the next read has to sort all range tombstones of the memtable.
func (h *handle) deleteByPoints(pb *pebble.Batch, start, end []byte) bool {
	m := &meter{handle: h, reader: h.db, limit: seekCost + fewRows}
	if start[0] == prefixID {
		m.limit = seekCost + fewIDs
	}
	var keys [][]byte
	err := newView(m).scan(start, end, func(it *pebble.Iterator) (bool, error) {
		keys = append(keys, bytes.Clone(it.Key()))
		return true, nil
	})
	if errors.Join(err, m.closeIterators()) != nil {
		return false // too many rows, or a read error; a range tombstone works in both cases
	}
	return !slices.ContainsFunc(keys, func(key []byte) bool { return pb.Delete(key, nil) != nil })
}

// encodedSize estimates the size of the Pebble batch, so that its buffer is allocated once.
func (b *Batch) encodedSize() int {
	const perOp = 12 // an upper estimate of Pebble's kind byte and two lengths
	return batchHeader + len(b.arena) + b.externalBytes + perOp*int(b.changeCount)
}

// batchHeader is ample space for the header of a Pebble batch.
const batchHeader = 64

// rangeCoverage finds the range deletes of a batch that cover a key. Keys must be looked up in ascending order.
type rangeCoverage struct {
	batch  *Batch
	next   int       // index of the first range that starts after the previous key
	active rangeHeap // the ranges before next; one that ends before the key is dropped when it reaches the top
}

// lastCovering returns the order of the latest range delete that covers key, and whether there is one.
func (c *rangeCoverage) lastCovering(key []byte) (order uint32, ok bool) {
	for c.next < len(c.batch.ranges) {
		r := c.batch.ranges[c.next]
		if bytes.Compare(c.batch.arena[r.start:r.mid], key) > 0 {
			break
		}
		heap.Push(&c.active, r)
		c.next++
	}
	for len(c.active) > 0 {
		if top := c.active[0]; bytes.Compare(c.batch.arena[top.mid:top.end], key) > 0 {
			return top.order, true
		}
		heap.Pop(&c.active)
	}
	return 0, false
}

// rangeHeap is a heap with the latest range delete on top.
type rangeHeap []rangeOp

func (h *rangeHeap) Len() int           { return len(*h) }
func (h *rangeHeap) Less(i, j int) bool { return (*h)[i].order > (*h)[j].order }
func (h *rangeHeap) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }

// Push is part of heap.Interface.
func (h *rangeHeap) Push(x any) {
	if r, ok := x.(rangeOp); ok {
		*h = append(*h, r)
	}
}

// Pop is part of heap.Interface.
func (h *rangeHeap) Pop() any {
	last := len(*h) - 1
	r := (*h)[last]
	*h = (*h)[:last]
	return r
}

func prefixIndex(prefix byte) int { return strings.IndexByte(prefixOrder, prefix) }
