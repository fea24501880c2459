package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file copies streams to another group while they are in use. The source calls CopyRows, and then reads the existing
// rows with Next, the changes made meanwhile with Changes, and the streams' descriptions and states with Heads. The target
// passes each of those to Batch.ApplyRow.

// rowStream returns the stream that a row belongs to, or 0 for a row of the store itself or a meta row.
func rowStream(key []byte) record.StreamID {
	switch {
	case len(key) == dueKeySize && key[0] == prefixDue:
		return record.StreamID(binary.BigEndian.Uint32(key[9:]))
	case len(key) >= streamPrefixSize && strings.IndexByte(streamPrefixes, key[0]) >= 0:
		return keyStream(key)
	}
	return 0
}

// ApplyRow adds a change that a record.RowCopy has returned. The error wraps record.ErrFormat if the change reaches beyond
// the rows of one stream.
func (b *Batch) ApplyRow(c record.RowChange) error {
	stream := rowStream(c.Key)
	if stream == 0 {
		return fmt.Errorf("%w: the row %q belongs to no stream", record.ErrFormat, c.Key)
	}
	if c.Op == record.RowDeleteRange {
		end := appendSuccessor(nil, appendStream(nil, c.Key[0], stream))
		if c.Key[0] == prefixDue || bytes.Compare(c.Key, c.Value) >= 0 || bytes.Compare(c.Value, end) > 0 {
			return fmt.Errorf("%w: the range from %q to %q is not within a stream", record.ErrFormat, c.Key, c.Value)
		}
	}
	b.rewrites = true
	at := len(b.arena)
	b.arena = append(b.arena, c.Key...)
	switch mid := len(b.arena); c.Op {
	case record.RowPut:
		b.addPut(at, mid, c.Value)
	case record.RowDelete:
		b.addDelete(at)
	case record.RowDeleteRange:
		b.arena = append(b.arena, c.Value...)
		b.addRangeDelete(at, mid)
	}
	return nil
}

// CopyRows starts a copy of the rows of some streams, for a move to another group. The copy fails once more than maxUnsent
// bytes of changes have not been fetched with Changes. A store has one copy at a time, so this call fails an earlier one.
//
//nolint:ireturn // the caller cannot import this package
func (s *Store) CopyRows(streams []record.StreamID, maxUnsent int) record.RowCopy {
	c := &rowCopy{store: s, streams: slices.Sorted(slices.Values(streams)), maxUnsent: maxUnsent}
	c.spans = []keySpan{{from: []byte{prefixDue}, to: []byte{prefixDue + 1}}}
	for _, prefix := range []byte(strings.ReplaceAll(streamPrefixes, string(prefixStream), "")) {
		for _, id := range c.streams {
			c.spans = append(c.spans, spanOf(prefix, id))
		}
	}
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	s.copying.failWith(errors.New("another copy has begun"))
	s.copying = c
	return c
}

// keySpan is the keys in [from, to).
type keySpan struct {
	from, to []byte
	trimmed  bool // to follows the last row that existed when the scan began
}

func spanOf(prefix byte, id record.StreamID) keySpan {
	from := appendStream(nil, prefix, id)
	return keySpan{from: from, to: appendSuccessor(nil, from)}
}

// rowCopy implements record.RowCopy.
//
// Next reads the current state, which may be ahead of the changes returned so far. That is harmless: those changes are
// returned later and overwrite rows unconditionally, so each row ends with the value of its last change. A change is
// recorded only once it can be read, so a row from Next is never older than a change that was returned before.
type rowCopy struct {
	store     *Store
	streams   []record.StreamID // sorted
	spans     []keySpan         // not yet read by Next
	maxUnsent int

	mu      sync.Mutex // guards the fields below
	changes [][]byte   // encoded changes that Changes has not returned yet, oldest first
	unsent  int        // their total size
	err     error
}

// coversKey reports whether Next and Changes include a row. Only Heads returns the descriptions and states of streams.
func (c *rowCopy) coversKey(key []byte) bool {
	_, found := slices.BinarySearch(c.streams, rowStream(key))
	return found && key[0] != prefixStream
}

// recordBatch queues the changes of a batch for Changes. The batch must already be visible to readers. c may be nil.
func (c *rowCopy) recordBatch(b *Batch) {
	if c == nil {
		return
	}
	type ordered struct {
		record.RowChange
		order uint32
	}
	var all []ordered
	add := func(op record.RowOp, key, value []byte, order uint32) {
		all = append(all, ordered{record.RowChange{Op: op, Key: key, Value: value}, order})
	}
	for _, ops := range &b.ops {
		for i := range ops {
			o := &ops[i]
			key := b.keyOf(o)
			switch {
			case !c.coversKey(key):
			case o.isDelete:
				add(record.RowDelete, key, nil, o.order)
			case o.external != nil:
				add(record.RowPut, key, o.external, o.order)
			default:
				add(record.RowPut, key, b.arena[o.valueStart:o.valueEnd], o.order)
			}
		}
	}
	for _, r := range b.ranges {
		if from := b.arena[r.start:r.mid]; c.coversKey(from) {
			add(record.RowDeleteRange, from, b.arena[r.mid:r.end], r.order)
		}
	}
	slices.SortFunc(all, func(x, y ordered) int { return cmp.Compare(x.order, y.order) })
	var encoded []byte
	for _, change := range all {
		encoded = record.AppendRowChange(encoded, change.RowChange)
		if len(encoded) >= changesPiece {
			c.queueChanges(encoded)
			encoded = nil
		}
	}
	c.queueChanges(encoded)
}

// changesPiece is the size at which the changes of one commit are split, so that Changes can keep to its limit.
const changesPiece = 256 << 10

func (c *rowCopy) queueChanges(encoded []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(encoded) == 0 || c.err != nil {
		return
	}
	c.changes = append(c.changes, encoded)
	c.unsent += len(encoded)
	if c.unsent > c.maxUnsent {
		c.changes, c.err = nil, fmt.Errorf("the streams change faster than they are copied: %d bytes are unsent", c.unsent)
	}
}

// failWith makes all later calls of Changes return err. c may be nil.
func (c *rowCopy) failWith(err error) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.changes, c.err = nil, cmp.Or(c.err, err)
	}
}

// Changes implements record.RowCopy.
func (c *rowCopy) Changes(limit int) (changes []byte, left int, err error) {
	c.mu.Lock()
	n := 0
	for size := 0; n < len(c.changes) && size < limit; n++ {
		size += len(c.changes[n])
		c.unsent -= len(c.changes[n])
	}
	taken := slices.Clone(c.changes[:n])
	clear(c.changes[:n])
	c.changes = c.changes[n:]
	left, err = c.unsent, c.err
	c.mu.Unlock()
	return slices.Concat(taken...), left, err
}

// Next implements record.RowCopy.
func (c *rowCopy) Next(limit int) (rows []byte, more bool, err error) {
	err = c.store.withHandle(func(h *handle) error {
		for len(c.spans) > 0 && len(rows) < limit {
			span := &c.spans[0]
			if err := span.trimToLastRow(h); err != nil {
				return err
			}
			var next []byte
			err := span.scan(h, func(key, value []byte) bool {
				if len(rows) >= limit {
					next = bytes.Clone(key)
					return false
				}
				if c.coversKey(key) {
					rows = record.AppendRowChange(rows, record.RowChange{Op: record.RowPut, Key: key, Value: value})
				}
				return true
			})
			if err != nil {
				return err
			}
			span.from = next
			if next == nil {
				c.spans = c.spans[1:]
			}
		}
		return nil
	})
	return rows, len(c.spans) > 0, err
}

// trimToLastRow ends the span after its current last row, on the first call only. Rows added later are among the changes,
// so the scan does not have to catch up with a growing stream.
func (s *keySpan) trimToLastRow(h *handle) error {
	if s.trimmed {
		return nil
	}
	it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: s.from, UpperBound: s.to})
	if err != nil {
		return h.wrapCorruption(err)
	}
	end := s.from
	if it.Last() {
		end = append(bytes.Clone(it.Key()), 0)
	}
	err = h.wrapCorruption(errors.Join(it.Error(), it.Close()))
	s.to, s.trimmed = end, true
	return err
}

func (s *keySpan) scan(h *handle, f func(key, value []byte) bool) error {
	if bytes.Equal(s.from, s.to) {
		return nil
	}
	return h.scan(s.from, s.to, func(it *pebble.Iterator) (bool, error) {
		value, err := it.ValueAndErr()
		return err == nil && f(it.Key(), value), err
	})
}

// Heads implements record.RowCopy.
func (c *rowCopy) Heads() (rows []byte, err error) {
	err = c.store.withHandle(func(h *handle) error {
		for _, id := range c.streams {
			span := spanOf(prefixStream, id)
			err := span.scan(h, func(key, value []byte) bool {
				rows = record.AppendRowChange(rows, record.RowChange{Op: record.RowPut, Key: key, Value: value})
				return true
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	return rows, err
}

// Close implements record.RowCopy.
func (c *rowCopy) Close() {
	c.failWith(record.ErrClosed)
	c.store.commitMu.Lock()
	defer c.store.commitMu.Unlock()
	if c.store.copying == c {
		c.store.copying = nil
	}
}

// ChangedMessages returns the stream and the first and last sequence that a change affects. ok is false unless it changes
// message rows.
func ChangedMessages(c record.RowChange) (stream record.StreamID, seqs [2]uint64, ok bool) {
	if !IsMessageRow(c.Key) {
		return 0, seqs, false
	}
	seqs = [2]uint64{trailingUint64(c.Key), trailingUint64(c.Key)}
	if c.Op == record.RowDeleteRange {
		seqs[1] = math.MaxUint64
		if IsMessageRow(c.Value) {
			seqs[1] = trailingUint64(c.Value) - 1
		}
	}
	return keyStream(c.Key), seqs, true
}

// ChangedDescription returns the stream whose description a change stores. ok is false for any other change.
func ChangedDescription(c record.RowChange) (stream record.StreamID, ok bool) {
	if c.Op != record.RowPut || len(c.Key) != streamKeySize || c.Key[0] != prefixStream {
		return 0, false
	}
	return keyStream(c.Key), c.Key[streamKeySize-1] == partDescription
}
