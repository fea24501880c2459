package seglog

import (
	"fmt"
	"slices"
	"sync"
)

// readAhead is how much Get reads before it knows an entry's size.
const readAhead = 64 << 10

// maxPooledBuffer is the largest read buffer kept for the next read.
const maxPooledBuffer = 2 << 20

// Get fills e with the entry at index: from memory if it is recent, else from disk, verified by its checksum.
// It returns ErrNotFound outside [FirstIndex, LastIndex] and a *DamageError if the entry is corrupt. The
// slices in e may be shared with the log and must not be changed.
func (l *Log) Get(index uint64, e *Entry) error {
	l.view.mu.RLock()
	if l.view.closed {
		l.view.mu.RUnlock()
		return ErrClosed
	}
	if l.view.tail.get(index, e) {
		l.view.mu.RUnlock()
		l.counters.tailReads.Add(1)
		return nil
	}
	if index == 0 || index < l.view.state.first || index > l.view.state.last {
		err := fmt.Errorf("%w: %d of %d..%d", ErrNotFound, index, l.view.state.first, l.view.state.last)
		l.view.mu.RUnlock()
		return err
	}
	seg, from, to := l.view.state.locateEntry(index)
	seg.refs.Add(1)
	l.view.mu.RUnlock()
	defer seg.release()
	l.counters.diskReads.Add(1)
	return readEntry(seg, &l.buffers, entrySpan{from: from, to: to, index: index}, e)
}

// ReadSize returns an upper bound on the bytes that Get would read from disk for the entry at index. It is 0 if the entry
// is in memory or not in the log.
func (l *Log) ReadSize(index uint64) int64 {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	var e Entry
	if l.view.closed || l.view.tail.get(index, &e) || index == 0 || index < l.view.state.first || index > l.view.state.last {
		return 0
	}
	_, from, to := l.view.state.locateEntry(index)
	return to - from
}

// entrySpan locates the record of an entry. The four bytes at from are the chain value before it, and it ends
// at or before to.
type entrySpan struct {
	from, to int64
	index    uint64
}

// readEntry reads and verifies the record of an entry.
func readEntry(seg *segment, pool *sync.Pool, at entrySpan, e *Entry) error {
	buf, ok := pool.Get().(*[]byte)
	if !ok {
		buf = new([]byte)
	}
	defer func() {
		if cap(*buf) <= maxPooledBuffer {
			pool.Put(buf)
		}
	}()
	available := at.to - at.from
	n := min(available, readAhead)
	if err := readInto(seg, buf, at.from, n); err != nil {
		return err
	}
	size := checksumSize + recordHeaderSize + int64(le.Uint32((*buf)[checksumSize:])) + checksumSize
	if size > available {
		return at.corruptionError(seg, "length runs into the next record")
	}
	if size > n {
		if err := readInto(seg, buf, at.from, size); err != nil {
			return err
		}
	}
	b := *buf
	rec, _, err := decodeRecord(b[checksumSize:], le.Uint32(b))
	if err != nil {
		return at.corruptionError(seg, err.Error())
	}
	got, err := rec.decodeEntry()
	if err != nil {
		return at.corruptionError(seg, err.Error())
	}
	if got.Index != at.index {
		return at.corruptionError(seg, fmt.Sprintf("record is of entry %d", got.Index))
	}
	// Copy both slices with one allocation, because the buffer returns to the pool.
	own := make([]byte, len(got.Ext)+len(got.Data))
	copy(own, got.Ext)
	copy(own[len(got.Ext):], got.Data)
	got.Ext, got.Data = own[:len(got.Ext):len(got.Ext)], own[len(got.Ext):]
	*e = got
	return nil
}

func (at entrySpan) corruptionError(seg *segment, reason string) error {
	return corruptionAt(seg.name, at.from+checksumSize, "entry %d: %s", at.index, reason)
}

func readInto(seg *segment, buf *[]byte, off, n int64) error {
	if int64(cap(*buf)) < n {
		*buf = make([]byte, n)
	}
	*buf = (*buf)[:n]
	return readAt(seg.file, seg.name, *buf, off)
}

// Bytes returns the size on disk of the segments' contents, counted from the first live entry of each.
func (l *Log) Bytes() int64 {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return l.view.state.liveBytes()
}

// BytesFrom is Bytes for the entries from an index on.
func (l *Log) BytesFrom(index uint64) (bytes int64) {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	for _, seg := range l.view.state.segments {
		if index <= seg.first {
			bytes += seg.liveBytes()
		} else if index <= seg.lastIndex() {
			bytes += seg.end - int64(seg.offsets[index-seg.first])
		}
	}
	return bytes
}

// EntriesWithin returns how many of the newest entries take at most the given number of bytes in the log's files.
func (l *Log) EntriesWithin(bytes int64) (entries uint64) {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	for _, seg := range slices.Backward(l.view.state.segments) {
		if seg.liveBytes() > bytes {
			older, _ := slices.BinarySearch(seg.offsets, uint32(seg.end-bytes))
			return entries + uint64(len(seg.offsets)-older)
		}
		entries += uint64(len(seg.offsets))
		bytes -= seg.liveBytes()
	}
	return entries
}
