package seglog

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Gap is a range of entries that Salvage could not read, between the entries After and Next. After is 0 at the start of
// the log, and Next is 0 at its end.
type Gap struct {
	After, Next uint64
	// Cause is the corruption, as Open would return it.
	Cause error
}

// Salvage calls f for the readable live entries of a log, in order, without changing the log. No process may have it
// open. f must not keep the entry's slices. An error of f stops the salvage and is returned.
//
// After corruption, Salvage records a Gap and continues with the next segment that has a valid start. behind is the number
// of gaps before an entry. An entry after a gap has the term and index with which it was written, but a lost record may
// have truncated it, and it may not continue the earlier entries. The report describes the log before the first gap.
func Salvage(fs vfs.FS, dir string, f func(e *Entry, behind int) error) (Report, []Gap, error) {
	c := &checkWatcher{}
	ld, damage := loadLog(fs, dir, c)
	defer ld.close()
	s := &salvager{fs: fs, dir: dir, visit: f}
	s.buffers.New = func() any { return new([]byte) }
	report := c.buildReport(ld)
	if err := s.visitEntries(ld); err != nil {
		return report, s.gaps, err
	}
	if damage == nil {
		return report, s.gaps, nil
	}
	s.addGap(damage)
	if !errors.Is(damage, ErrDamaged) {
		return report, s.gaps, nil // not corruption: the files cannot be read at all
	}
	var number uint64
	for _, seg := range ld.state.segments {
		number = max(number, seg.number)
	}
	if d, ok := errors.AsType[*DamageError](damage); ok {
		if n, ok := segmentNumber(fs.PathBase(d.File)); ok {
			number = max(number, n)
		}
	}
	err := s.salvageSegmentsAfter(number)
	return report, s.gaps, err
}

// salvager reads a corrupt log.
type salvager struct {
	fs        vfs.FS
	dir       string
	visit     func(e *Entry, behind int) error
	buffers   sync.Pool
	lastIndex uint64 // passed to visit
	gaps      []Gap
}

func (s *salvager) addGap(cause error) {
	s.gaps = append(s.gaps, Gap{After: s.lastIndex, Cause: cause})
}

// visitEntries passes the replayed entries to visit. It records corruption as a gap, and returns only visit's error.
func (s *salvager) visitEntries(ld *replayResult) error {
	st := &ld.state
	if st.last == 0 {
		return nil
	}
	for index := st.first; index <= st.last; index++ {
		seg, from, to := st.locateEntry(index)
		if seg == nil {
			continue // the entry is in a missing segment, or in one that was read earlier
		}
		if to <= from {
			to = seg.size // the scan of this segment stopped before its end
		}
		var e Entry
		if err := readEntry(seg, &s.buffers, entrySpan{from: from, to: to, index: index}, &e); err != nil {
			s.addGap(err)
			return nil
		}
		if n := len(s.gaps); n > 0 && s.gaps[n-1].Next == 0 {
			s.gaps[n-1].Next = index
		}
		s.lastIndex = index
		if err := s.visit(&e, len(s.gaps)); err != nil {
			return err
		}
	}
	return nil
}

// salvageSegmentsAfter replays each segment with a higher number on its own, and visits its entries.
func (s *salvager) salvageSegmentsAfter(number uint64) error {
	list, err := s.listSegments()
	if err != nil {
		s.addGap(err)
		return nil
	}
	for i, e := range list {
		if e.number <= number {
			continue
		}
		l := &loader{fs: s.fs, dir: s.dir, names: []string{segmentName(e.number)}, result: &replayResult{}}
		damage := l.replaySegment(e, i == len(list)-1 || e.end == 0)
		failed := s.visitEntries(l.result)
		l.result.close()
		if failed != nil {
			return failed
		}
		if damage != nil {
			s.addGap(damage)
		}
	}
	return nil
}

// listSegments returns the segments to read. If the list is missing or corrupt, it returns all segments with a valid
// header. Those may include spares, whose entries are old but in order.
func (s *salvager) listSegments() ([]listEntry, error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("seglog: list %s: %w", s.dir, err)
	}
	slices.Sort(names)
	l := &loader{fs: s.fs, dir: s.dir, names: names, result: &replayResult{}}
	if list, err := l.readList(); err == nil && list != nil {
		return list, nil
	}
	var list []listEntry
	for _, name := range names {
		number, ok := segmentNumber(name)
		if !ok {
			continue
		}
		full := s.fs.PathJoin(s.dir, name)
		f, err := s.fs.Open(full)
		if err != nil {
			return nil, fmt.Errorf("seglog: open %s: %w", full, err)
		}
		h, err := readSegmentHeader(f, full)
		_ = f.Close()
		if err == nil && h.number == number {
			list = append(list, listEntry{number: number, useID: h.useID})
		}
	}
	return list, nil // end is 0 in these entries
}
