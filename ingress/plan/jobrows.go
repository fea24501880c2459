package plan

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/google/btree"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// An Indexer keeps the index of a job queue consistent with its messages. It is called while their envelope is open, and
// must not submit operations.
type Indexer interface {
	// Stored and Removed are called for each message, after the stream's planned state has changed.
	Stored(m *record.Message)
	Removed(m *record.Message)
	// Purged is called instead of Removed when all messages are removed at once.
	Purged()
	// Seal is the last chance to change JobRows in an envelope that changes the stream.
	Seal()
}

// An EvictionIndexer is an Indexer that distinguishes evictions from other removals.
type EvictionIndexer interface {
	// Evicted is called instead of Removed for Stream.Evict.
	Evicted(m *record.Message)
}

// SetIndexer makes the stream a job queue.
func (s *Stream) SetIndexer(x Indexer) {
	s.indexer = x
	if s.jobIndex == nil {
		s.jobIndex = newJobIndex(s)
	}
	s.loadOccupancy()
}

// rowWatcher is called before rows change, and may change other rows.
type rowWatcher interface {
	// Changing precedes Put and, with a nil value, Delete.
	Changing(key, value []byte)
	// Deleting precedes DeleteRange.
	Deleting(from, to []byte)
}

// WatchJobRows reports each change of JobRows(0) to w.
func (s *Stream) WatchJobRows(w rowWatcher) { s.watcher = w }

// JobRows returns the rows of one consumer, or with 0 those of the queue itself. The stream has an Indexer.
func (s *Stream) JobRows(consumer record.ConsumerID) *JobRows {
	return &JobRows{s.jobIndex, string(binary.BigEndian.AppendUint32(nil, uint32(consumer)))}
}

// Touch marks the stream as changed by the open envelope. Sealing that envelope then calls Indexer.Seal, and if the envelope
// fails, the stream is rebuilt.
func (s *Stream) Touch() { s.planner.markChanged(s) }

// JobRows is an ordered map: the planned rows of one part of a job queue's index. It copies its arguments, and its results
// must not be modified. A failed read ends the term.
type JobRows struct {
	index  *jobIndex
	prefix string
}

// Get returns the value of a key.
func (r *JobRows) Get(key []byte) (value []byte, ok bool) { return r.index.get(r.prefix + string(key)) }

// Filter declares that the keys with this first byte are often looked up before they exist, which a Bloom filter can
// answer. The kind is below 0xff. A stream declares all such kinds before it looks up any of them.
func (r *JobRows) Filter(kind byte) {
	f := &r.index.stream.filters
	prefix := r.prefix + string([]byte{kind})
	if !f.filtersJobRow(prefix) {
		f.jobPrefixes = append(f.jobPrefixes, prefix)
	}
}

// Seek returns the first row with from ≤ key < to.
func (r *JobRows) Seek(from, to []byte) (key, value []byte, ok bool) {
	row, ok := r.index.seek(r.prefix+string(from), r.prefix+string(to))
	if !ok {
		return nil, nil, false
	}
	return []byte(row.key[len(r.prefix):]), row.value, true
}

// ReadAhead caches the first rows whose keys are a kind and a number from first to last. Until the first of them, or if
// there is none, a Get of such a key then needs no read.
func (r *JobRows) ReadAhead(kind byte, first, last uint64) {
	r.Seek(binary.BigEndian.AppendUint64([]byte{kind}, first), binary.BigEndian.AppendUint64([]byte{kind}, last+1))
}

// Scan calls f for the rows with from ≤ key < to. It stops after about limit rows, or after many deleted ones, and returns
// the key from which to continue, which equals to at the end. Unlike Seek, it caches nothing.
func (r *JobRows) Scan(from, to []byte, limit int, f func(key, value []byte)) (end []byte) {
	rows, stop := r.index.readPlanned(r.prefix+string(from), r.prefix+string(to), limit)
	var key []byte
	for _, row := range rows {
		key = append(key[:0], row.key[len(r.prefix):]...)
		f(key, row.value)
	}
	return append(key[:0], stop[len(r.prefix):]...)
}

// Put sets the value of a key.
func (r *JobRows) Put(key, value []byte) { r.set(key, append([]byte{}, value...)) }

func (r *JobRows) set(key, value []byte) {
	if r.watched() {
		r.index.stream.watcher.Changing(key, value)
	}
	r.index.set(r.prefix+string(key), value)
}

func (r *JobRows) watched() bool {
	return r.index.stream.watcher != nil && r.prefix == "\x00\x00\x00\x00"
}

// Delete removes a key.
func (r *JobRows) Delete(key []byte) { r.set(key, nil) }

// DeleteRange removes the rows with from ≤ key < to. Its cost does not depend on the applied rows.
func (r *JobRows) DeleteRange(from, to []byte) {
	if r.watched() {
		r.index.stream.watcher.Deleting(from, to)
	}
	r.index.deleteRange(r.prefix+string(from), r.prefix+string(to))
}

// Emptied declares that no row with from ≤ key < to is left. It is valid only within Indexer.Seal. The envelope
// then deletes one range instead of each of the keys that it removed there.
func (r *JobRows) Emptied(from, to []byte) {
	r.index.emptied = append(r.index.emptied, emptiedRange{from: r.prefix + string(from), to: r.prefix + string(to)})
}

// emptiedRange is a range without rows, and the lowest and highest key that the open envelope deletes in it.
type emptiedRange struct{ from, to, lowest, highest string }

// jobIndex is the whole index of a job queue: the applied rows, overlaid by the changes in flight.
type jobIndex struct {
	stream  *Stream
	points  Overlay[string, []byte] // nil for a deleted row
	puts    *btree.BTreeG[string]   // the keys of points that have a row
	ranges  []deletedRange          // in flight; a key in points was changed later
	changed []string                // by the open envelope
	emptied []emptiedRange          // by the open envelope
	cache   rowCache
}

type deletedRange struct {
	from, to  string
	deletedIn uint64
}

// putsDegree is the degree of the B-tree jobIndex.puts.
const putsDegree = 16

func newJobIndex(s *Stream) *jobIndex {
	return &jobIndex{stream: s, puts: btree.NewOrderedG[string](putsDegree)}
}

func (r *jobIndex) get(key string) (value []byte, ok bool) {
	if value, planned := r.points.Get(key); planned {
		return value, value != nil
	}
	if w := r.cache.windowOf(key); w != nil {
		return w.get(key)
	}
	if slices.ContainsFunc(r.ranges, func(d deletedRange) bool { return d.from <= key && key < d.to }) {
		return nil, false
	}
	if value, known := r.stream.planner.jobRowMemo.get(memoKey{r.stream.ID, key}); known {
		return value, value != nil
	}
	return r.getApplied(key)
}

// maxMemoValue is the largest value that is memoized. The memo's budget assumes small rows.
const maxMemoValue = 1 << 10

// getApplied reads a row that has no change in flight.
func (r *jobIndex) getApplied(key string) (value []byte, ok bool) {
	s := r.stream
	filter, filtered := &s.filters.jobRows, s.filters.filtersJobRow(key)
	if !filtered || !filter.excludes(s.planner, key) {
		var err error
		value, ok, err = s.planner.store.JobRow(s.ID, []byte(key))
		if s.fatalIf(err) {
			return nil, false
		}
		if ok && value == nil {
			value = []byte{}
		}
		if len(value) <= maxMemoValue {
			s.planner.jobRowMemo.add(memoKey{s.ID, key}, value)
		}
	}
	if !ok && filtered && filter.countMiss(int(s.state.Messages)) {
		s.loadFilter(filter, s.jobRowKeys())
	}
	return value, ok
}

// set changes a row, or with a nil value deletes it.
func (r *jobIndex) set(key string, value []byte) {
	r.stream.Touch()
	switch old, _ := r.points.Get(key); {
	case old == nil && value != nil:
		r.puts.ReplaceOrInsert(key)
	case old != nil && value == nil:
		r.puts.Delete(key)
	}
	if r.points.Put(key, value, r.stream.planner.openNumber) {
		r.changed = append(r.changed, key)
		r.stream.planner.open.unsealedBytes += len(key) + len(value)
	}
	if value != nil && r.stream.filters.filtersJobRow(key) {
		r.stream.filters.jobRows.add(r.stream.planner, key)
	}
	r.cache.set(key, value)
	if k := (memoKey{r.stream.ID, key}); len(value) <= maxMemoValue {
		r.stream.planner.jobRowMemo.update(k, value)
	} else {
		r.stream.planner.jobRowMemo.forget(k)
	}
}

func (r *jobIndex) deleteRange(from, to string) {
	if from >= to {
		return
	}
	r.stream.Touch()
	r.cache = rowCache{}
	r.stream.planner.jobRowMemo = memo[[]byte]{}
	var planned []string
	r.puts.AscendRange(from, to, func(key string) bool {
		planned = append(planned, key)
		return true
	})
	for _, key := range planned {
		r.set(key, nil)
	}
	r.ranges = append(r.ranges, deletedRange{from, to, r.stream.planner.openNumber})
}

func (r *jobIndex) seek(from, to string) (row jobRow, ok bool) {
	for from < to && r.stream.planner.err == nil {
		w := r.cache.windowOf(from)
		if w == nil {
			w = r.readAhead(from, to)
		}
		if i, _ := w.search(from); i < len(w.rows) {
			return w.rows[i], w.rows[i].key < to
		}
		from = w.to
	}
	return jobRow{}, false
}

// readAhead caches planned rows from a key on that no window covers, and returns their window.
func (r *jobIndex) readAhead(from, to string) *rowWindow {
	w, to := r.cache.openWindow(from, to)
	rows, to := r.readPlanned(from, to, w.readSize)
	r.cache.extendWindow(w, rows, to)
	return w
}

// readPlanned returns the planned rows with from ≤ key < end, where end is at most to. It takes up to limit applied rows,
// and up to limit rows in flight.
func (r *jobIndex) readPlanned(from, to string, limit int) (rows []jobRow, end string) {
	rows, to = r.readApplied(from, to, limit)
	applied := len(rows)
	r.puts.AscendRange(from, to, func(key string) bool {
		if len(rows)-applied == limit {
			to = key
			return false
		}
		value, _ := r.points.Get(key)
		rows = append(rows, jobRow{key, value})
		return true
	})
	if len(rows) > applied {
		slices.SortFunc(rows, func(a, b jobRow) int { return compareRow(a, b.key) })
	}
	n, _ := slices.BinarySearchFunc(rows, to, compareRow)
	return rows[:n], to
}

// readApplied returns the applied rows with from ≤ key < end that have no change in flight, where end is at most to. It
// stops after limit rows, or after many deleted ones.
func (r *jobIndex) readApplied(from, to string, limit int) (rows []jobRow, end string) {
	for _, d := range r.ranges {
		switch {
		case d.to <= from:
		case d.from <= from:
			return nil, min(to, d.to)
		default:
			to = min(to, d.from)
		}
	}
	end = to
	store := r.stream.planner.store
	resume, err := store.JobRows(r.stream.ID, []byte(from), []byte(to), limit+minRows, func(key, value []byte) bool {
		if len(rows) == limit { // a seek from anywhere behind the last row then continues this window
			end = string(key)
			return false
		}
		if _, planned := r.points.entries[string(key)]; !planned {
			rows = append(rows, jobRow{string(key), append([]byte{}, value...)})
		}
		return true
	})
	if !r.stream.fatalIf(err) && resume != nil {
		end = string(resume)
	}
	return rows, end
}

// sealChanges writes the changes of the open envelope: its ranges, then each key once.
func (r *jobIndex) sealChanges() {
	p, id := r.stream.planner, r.stream.ID
	for _, d := range r.ranges {
		if d.deletedIn == p.openNumber {
			p.builder.JobRow(id, command.JobDeleteRange, d.from, []byte(d.to))
		}
	}
	for _, key := range r.changed {
		if value, _ := r.points.Get(key); value != nil {
			p.builder.JobRow(id, command.JobPut, key, value)
		} else if !r.inEmptied(key) {
			p.builder.JobRow(id, command.JobDelete, key, nil)
		}
	}
	for _, e := range r.emptied {
		if e.lowest != "" {
			p.builder.JobRow(id, command.JobDeleteRange, e.lowest, append([]byte(e.highest), 0))
		}
	}
	clear(r.changed)
	r.changed, r.emptied = r.changed[:0], nil
}

// inEmptied reports whether a deleted key is in an emptied range, and if so extends that range's delete to cover it.
func (r *jobIndex) inEmptied(key string) bool {
	for i := range r.emptied {
		if e := &r.emptied[i]; e.from <= key && key < e.to {
			e.lowest, e.highest = min(cmp.Or(e.lowest, key), key), max(e.highest, key)
			return true
		}
	}
	return false
}

func (r *jobIndex) applyEnvelope(envelopeNumber uint64) {
	r.points.Applied(envelopeNumber, func(key string, value []byte) {
		if value != nil {
			r.puts.Delete(key)
		}
	})
	r.ranges = slices.DeleteFunc(r.ranges, func(d deletedRange) bool { return d.deletedIn <= envelopeNumber })
}
