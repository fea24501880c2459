package storage

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// rebuildBatch is how many bytes Rebuild writes at a time.
const rebuildBatch = 1 << 20

// Rebuild salvages a database whose manifest is unreadable, so that it is unknown which tables were live. It merges all
// tables of the directory from, on fsys, into a new state in cfg.Dir, which must be empty. It does not change from.
//
// Of the versions of a row, the one with the highest internal sequence number wins, and then the one in the newer table.
// Deletes and range deletes are applied, but an obsolete table that still exists may bring deleted rows back. A stream
// that has lost its state row gets one that spans all its messages.
//
// Corrupt blocks and tables that cannot be opened are skipped, and the second result lists them. The last result is the
// error that prevented the rebuild, if any.
func Rebuild(ctx context.Context, fsys FS, from string, cfg Config) (*Store, []error, error) {
	r := &tableMerger{fs: fsys, dir: from}
	if err := r.openTables(ctx); err != nil {
		r.closeTables()
		return nil, nil, err
	}
	defer r.closeTables()
	s, err := Open(cfg)
	if err != nil {
		return nil, nil, err
	}
	if err := r.copyRows(s); err != nil {
		return nil, nil, errors.Join(err, s.Close())
	}
	if err := errors.Join(s.Flush(), s.Close()); err != nil {
		return nil, nil, err
	}
	s, err = Open(cfg) // reopen to load the copied "applied" row
	return s, r.corruptions, err
}

// tableMerger merges tables in key order. It is a heap of the tables, ordered by their current rows.
type tableMerger struct {
	fs          FS
	dir         string
	tables      []*salvagedTable
	corruptions []error
	deletes     []rangeDelete // those that start after the current key, sorted by start
	active      []rangeDelete // those that began before the current key
	streams     map[record.StreamID]*salvagedStream
}

// salvagedTable reads one table file directly, without a database.
type salvagedTable struct {
	path   string
	number int // higher for a newer table
	reader *sstable.Reader
	iter   sstable.Iterator
	merger *tableMerger

	// The current row.
	key      []byte
	seq      uint64 // Pebble's internal sequence number
	isDelete bool
	value    []byte
}

type rangeDelete struct {
	start, end []byte
	seq        uint64
}

// salvagedStream is the state of a stream, as far as its message rows show it.
type salvagedStream struct {
	hasState           bool // its state row was found
	first, last, count uint64
}

func (r *tableMerger) openTables(ctx context.Context) error {
	names, err := r.fs.List(r.dir)
	if err != nil {
		return fmt.Errorf("list %s: %w", r.dir, err)
	}
	slices.Sort(names)
	for i, name := range names {
		if !strings.HasSuffix(name, ".sst") {
			continue
		}
		t := &salvagedTable{path: r.fs.PathJoin(r.dir, name), number: i, merger: r}
		if err := t.open(ctx); err != nil {
			r.reportCorruption(t.path, err)
			t.close()
			continue
		}
		r.tables = append(r.tables, t)
	}
	slices.SortFunc(r.deletes, func(a, b rangeDelete) int { return bytes.Compare(a.start, b.start) })
	r.streams = make(map[record.StreamID]*salvagedStream)
	return nil
}

func (r *tableMerger) reportCorruption(path string, err error) {
	r.corruptions = append(r.corruptions, record.Damaged(path, "%w", err))
}

func (r *tableMerger) closeTables() {
	for _, t := range r.tables {
		t.close()
	}
}

func (t *salvagedTable) open(ctx context.Context) error {
	f, err := t.merger.fs.Open(t.path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	var o pebble.Options
	o.EnsureDefaults()
	t.reader, err = sstable.NewReader(ctx, readable, o.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, readable.Close())
	}
	if err := t.loadRangeDeletes(ctx); err != nil {
		t.merger.reportCorruption(t.path, fmt.Errorf("its range deletes: %w", err))
	}
	t.iter, err = t.reader.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	return err
}

func (t *salvagedTable) close() {
	// Ignore errors: nothing was written, and read errors are already reported.
	if t.iter != nil {
		_ = t.iter.Close()
	}
	if t.reader != nil {
		_ = t.reader.Close()
	}
	t.iter, t.reader = nil, nil
}

func (t *salvagedTable) loadRangeDeletes(ctx context.Context) error {
	it, err := t.reader.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil || it == nil {
		return err
	}
	defer it.Close()
	span, err := it.First()
	for ; span != nil && err == nil; span, err = it.Next() {
		d := rangeDelete{start: bytes.Clone(span.Start), end: bytes.Clone(span.End)}
		for _, k := range span.Keys {
			d.seq = max(d.seq, uint64(k.SeqNum()))
		}
		t.merger.deletes = append(t.merger.deletes, d)
	}
	return err
}

// nextRow advances to the next row, skipping corrupt blocks. It returns false at the end of the table.
func (t *salvagedTable) nextRow() bool {
	if t.readRow(nil) {
		return true
	}
	for err := t.iter.Error(); err != nil; err = t.iter.Error() {
		t.merger.reportCorruption(t.path, fmt.Errorf("after row %q: %w", t.key, err))
		if row, end := t.skipCorruptBlock(); row || end {
			return row
		}
	}
	return false
}

// readRow moves to the first row at or after from, or to the next row if from is nil, and reads it. If it returns false,
// t.iter.Error distinguishes corruption from the end of the table.
func (t *salvagedTable) readRow(from []byte) bool {
	step := t.iter.Next
	switch {
	case from != nil:
		step = bindSeek(t.iter.SeekGE, from)
	case t.key == nil:
		step = t.iter.First
	}
	for kv := step(); kv != nil; kv = t.iter.Next() {
		kind := kv.Kind()
		t.key, t.seq = append(t.key[:0], kv.K.UserKey...), uint64(kv.SeqNum())
		t.isDelete = kind != pebble.InternalKeyKindSet && kind != pebble.InternalKeyKindSetWithDelete
		value, _, err := kv.Value(nil)
		if err == nil {
			t.value = append(t.value[:0], value...)
			return true
		}
		t.merger.reportCorruption(t.path, fmt.Errorf("value of row %q: %w", t.key, err))
	}
	return false
}

// bindSeek binds a seek function to a key and zero flags. It is generic because Pebble does not export those types.
func bindSeek[F, T any](f func([]byte, F) T, key []byte) func() T {
	return func() T {
		var none F
		return f(key, none)
	}
}

// seekWidth is how many leading bytes of a key skipCorruptBlock searches over: the prefix, stream and sequence of a message.
const seekWidth = messageKeySize

// skipCorruptBlock moves to the first readable row after a corrupt block. That row's key is unknown, so it treats keys as
// integers: it doubles the distance until a seek succeeds, and then bisects for the lowest key at which one does. found
// reports that it found a row, and end that no seek succeeded.
func (t *salvagedTable) skipCorruptBlock() (found, end bool) {
	var at [seekWidth]byte
	copy(at[:], t.key)
	low, step := new(big.Int).SetBytes(at[:]), big.NewInt(1)
	top := new(big.Int).Lsh(big.NewInt(1), 8*seekWidth)
	try := func(n *big.Int) bool {
		t.readRow(n.FillBytes(at[:]))
		return t.iter.Error() == nil
	}
	high := new(big.Int)
	for {
		high.Add(low, step)
		if high.Cmp(top) >= 0 {
			return false, true
		}
		if try(high) {
			break
		}
		low.Set(high)
		step.Lsh(step, 1)
	}
	mid := new(big.Int)
	for {
		mid.Add(low, high)
		mid.Rsh(mid, 1)
		if mid.Cmp(low) == 0 {
			break
		}
		if try(mid) {
			high.Set(mid)
		} else {
			low.Set(mid)
		}
	}
	return t.readRow(high.FillBytes(at[:])), false
}

// Len implements heap.Interface.
func (r *tableMerger) Len() int { return len(r.tables) }

// Less implements heap.Interface. It orders tables by key, and the versions of one row from newest to oldest.
func (r *tableMerger) Less(i, j int) bool {
	a, b := r.tables[i], r.tables[j]
	return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(b.seq, a.seq), cmp.Compare(b.number, a.number)) < 0
}

// Swap implements heap.Interface.
func (r *tableMerger) Swap(i, j int) { r.tables[i], r.tables[j] = r.tables[j], r.tables[i] }

// Push implements heap.Interface; nothing is pushed.
func (r *tableMerger) Push(any) {}

// Pop implements heap.Interface.
func (r *tableMerger) Pop() any {
	t := r.tables[len(r.tables)-1]
	r.tables = r.tables[:len(r.tables)-1]
	return t
}

// copyRows writes the newest version of every row to s.
func (r *tableMerger) copyRows(s *Store) error {
	r.tables = slices.DeleteFunc(r.tables, func(t *salvagedTable) bool {
		if t.nextRow() {
			return false
		}
		t.close()
		return true
	})
	heap.Init(r)
	h, err := s.acquire()
	if err != nil {
		return err
	}
	defer s.release(h)
	batch := h.db.NewBatch()
	var last []byte
	format := storeKey(nil, rowFormat) // the new state has its own
	for err == nil && len(r.tables) > 0 {
		t := r.tables[0]
		if last == nil || !bytes.Equal(last, t.key) {
			last = append(last[:0], t.key...)
			if !t.isDelete && !r.isRangeDeleted(t.key, t.seq) && !bytes.Equal(t.key, format) {
				r.trackStream(t.key, t.value)
				err = batch.Set(t.key, t.value, nil)
			}
		}
		if t.nextRow() {
			heap.Fix(r, 0)
		} else {
			heap.Remove(r, 0)
			t.close()
		}
		if err == nil && batch.Len() >= rebuildBatch {
			err = batch.Commit(pebble.NoSync)
			batch = h.db.NewBatch()
		}
	}
	if err == nil {
		err = r.writeMissingStates(batch)
	}
	if err == nil {
		return batch.Commit(pebble.NoSync)
	}
	return errors.Join(err, batch.Close())
}

// isRangeDeleted reports whether a newer range delete covers a row. Keys must be passed in ascending order.
func (r *tableMerger) isRangeDeleted(key []byte, seq uint64) bool {
	for len(r.deletes) > 0 && bytes.Compare(r.deletes[0].start, key) <= 0 {
		r.active = append(r.active, r.deletes[0])
		r.deletes = r.deletes[1:]
	}
	r.active = slices.DeleteFunc(r.active, func(d rangeDelete) bool { return bytes.Compare(d.end, key) <= 0 })
	return slices.ContainsFunc(r.active, func(d rangeDelete) bool { return d.seq > seq })
}

// trackStream updates a stream's salvagedStream from one of its message rows or its state row.
func (r *tableMerger) trackStream(key, value []byte) {
	message := len(key) == messageKeySize && key[0] == prefixMessage
	state := len(key) == streamKeySize && key[0] == prefixStream && key[streamKeySize-1] == partState
	if !message && !state {
		return
	}
	id := keyStream(key)
	st := r.streams[id]
	if st == nil {
		st = &salvagedStream{}
		r.streams[id] = st
	}
	if state {
		st.hasState = true
		return
	}
	seq := binary.BigEndian.Uint64(key[messageKeySize-8:])
	add := func(m pack.Record) bool {
		st.count++
		if st.count == 1 {
			st.first = m.Seq
		}
		st.last = m.Seq
		return true
	}
	if !pack.Is(value) || pack.Each(seq, value, add) != nil {
		add(pack.Record{Seq: seq})
	}
}

// writeMissingStates adds a state row for each stream that has messages but has lost that row.
func (r *tableMerger) writeMissingStates(b *pebble.Batch) error {
	for id, st := range r.streams {
		if st.hasState {
			continue
		}
		state := record.StreamState{FirstSeq: st.first, LastSeq: st.last, Messages: st.count}
		if err := b.Set(streamKey(nil, id, partState), record.AppendStreamState(nil, &state), nil); err != nil {
			return err
		}
	}
	return nil
}
