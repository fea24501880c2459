package seglog

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// segment is one open segment file. Its header, name and file never change once the log is open. The writer changes end,
// chain, first and offsets under Log.view.mu, and readers read them under that lock.
type segment struct {
	segmentHeader

	name string
	file vfs.File

	// refs counts the owner and the running reads. The last release closes the file. The owner may reuse the file only if
	// its own release was the last.
	refs atomic.Int32

	// end is the offset of the next batch, and chain the chain value there. A seal is written at end, without moving it.
	end   int64
	chain uint32

	// reserved is how many bytes at the end of the file have blocks that were never written. Only the writer uses it.
	reserved int64

	// offsets are the file positions of the live entries, which have the indexes [first, first+len(offsets)). There are no
	// gaps, because an append after a suffix truncation continues at the truncated index. first is 0 if there are none.
	first   uint64
	offsets []uint32
}

func newSegment(h segmentHeader, name string, file vfs.File) *segment {
	s := &segment{segmentHeader: h, name: name, file: file, end: segmentHeaderSize, chain: chainSeed(h.useID)}
	s.refs.Store(1)
	return s
}

func (s *segment) toListEntry() listEntry {
	return listEntry{number: s.number, useID: s.useID, end: s.end, chain: s.chain}
}

// lastIndex returns the last live index, or 0 if there is none.
func (s *segment) lastIndex() uint64 {
	if len(s.offsets) == 0 {
		return 0
	}
	return s.first + uint64(len(s.offsets)) - 1
}

func (s *segment) addEntry(index uint64, offset int64) {
	if len(s.offsets) == 0 {
		s.first = index
	}
	s.offsets = append(s.offsets, uint32(offset))
}

// dropFrom drops the entries >= from.
func (s *segment) dropFrom(from uint64) {
	if len(s.offsets) == 0 || from > s.lastIndex() {
		return
	}
	if from <= s.first {
		s.first, s.offsets = 0, nil
		return
	}
	s.offsets = s.offsets[:from-s.first]
}

// dropBelow drops the entries < first.
func (s *segment) dropBelow(first uint64) {
	if len(s.offsets) == 0 || first <= s.first {
		return
	}
	if first > s.lastIndex() {
		s.first, s.offsets = 0, nil
		return
	}
	s.offsets = s.offsets[first-s.first:]
	s.first = first
}

// liveBytes returns the size of the segment's content from its first live entry on.
func (s *segment) liveBytes() int64 {
	if len(s.offsets) == 0 {
		return 0
	}
	return s.end - int64(s.offsets[0])
}

// release drops a reference. If that was the last one, it closes the file and returns true.
func (s *segment) release() bool {
	if s.refs.Add(-1) > 0 {
		return false
	}
	_ = s.file.Close()
	return true
}

// readAt fills b from off. It reports a short file and EIO as corruption. Other errors, such as a lack of file
// descriptors, are not corruption.
func readAt(f vfs.File, name string, b []byte, off int64) error {
	n, err := f.ReadAt(b, off)
	switch {
	case n == len(b):
		return nil
	case err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return corruptionAt(name, off+int64(n), "file ends early")
	case errors.Is(err, syscall.EIO):
		return &DamageError{File: name, Offset: off, Reason: "cannot be read", Cause: err}
	default:
		return fmt.Errorf("seglog: read %s: %w", name, err)
	}
}

// readWindow buffers sequential reads of a file in large pieces.
type readWindow struct {
	file vfs.File
	name string
	size int64

	buf []byte
	off int64
}

const windowSize = 1 << 20

// bytesAt returns n bytes at off, or fewer at the end of the file. The slice is valid until the next call.
func (w *readWindow) bytesAt(off, n int64) ([]byte, error) {
	n = min(n, w.size-off)
	if n <= 0 {
		return nil, nil
	}
	if off < w.off || off+n > w.off+int64(len(w.buf)) {
		if err := w.fill(off, min(max(n, windowSize), w.size-off)); err != nil {
			return nil, err
		}
	}
	return w.buf[off-w.off:][:n], nil
}

func (w *readWindow) fill(off, n int64) error {
	if int64(cap(w.buf)) < n {
		w.buf = make([]byte, n)
	}
	w.buf, w.off = w.buf[:n], off
	if err := readAt(w.file, w.name, w.buf, off); err != nil {
		w.buf = w.buf[:0]
		return err
	}
	return nil
}
