package seglog

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// replayResult is the state that was read from a log's files.
type replayResult struct {
	state state
	end   scanResult // of the last segment that was scanned
	// payloadSealed is true if the newest payload came from the seal at the end, and not from a batch.
	payloadSealed bool
	// unlisted are the segment files and temporary files that are not in the list.
	unlisted []string
	// fresh means that there is no log yet.
	fresh bool
}

func (ld *replayResult) close() {
	for _, seg := range ld.state.segments {
		seg.release()
	}
	ld.state.segments = nil
}

// loader reads a log's files and changes none.
type loader struct {
	fs     vfs.FS
	dir    string
	names  []string
	result *replayResult
	// watcher, if set, is called for every listed segment and then for each of its batches.
	watcher loadWatcher
}

type loadWatcher interface {
	onSegment(seg *segment, listed listEntry)
	onBatch(h batchHeader, recs []record)
}

// loadLog replays the log in dir. The result is never nil; after an error it holds the state read up to that point.
func loadLog(fs vfs.FS, dir string, watcher loadWatcher) (*replayResult, error) {
	l := &loader{fs: fs, dir: dir, result: &replayResult{}, watcher: watcher}
	var err error
	l.names, err = fs.List(dir)
	if err != nil {
		return l.result, fmt.Errorf("seglog: list %s: %w", dir, err)
	}
	slices.Sort(l.names)
	list, err := l.readList()
	if err != nil {
		return l.result, err
	}
	l.findUnlisted(list)
	if list == nil {
		l.result.fresh = true
		return l.result, l.checkUnlistedEmpty(l.result.unlisted, 0, "segment list is missing while %s holds records")
	}
	newest := list[len(list)-1].number
	err = l.checkUnlistedEmpty(l.result.unlisted, newest, "segment list is older than %s, which holds records")
	if err != nil {
		return l.result, err
	}
	for i, e := range list {
		if err := l.replaySegment(e, i == len(list)-1); err != nil {
			return l.result, err
		}
	}
	if missing, ok := l.result.state.checkCoverage(); !ok {
		return l.result, corruptionAt(fs.PathJoin(dir, listName), 0, "no segment holds entry %d of %d..%d", missing,
			l.result.state.first, l.result.state.last)
	}
	return l.result, nil
}

func (l *loader) readList() ([]listEntry, error) {
	if !slices.Contains(l.names, listName) {
		return nil, nil
	}
	name := l.fs.PathJoin(l.dir, listName)
	f, err := l.fs.Open(name)
	if err != nil {
		return nil, fmt.Errorf("seglog: open %s: %w", name, err)
	}
	defer func() { _ = f.Close() }()
	size, err := fileSize(f, name)
	if err != nil {
		return nil, err
	}
	if size > listHeaderSize+maxListed*listEntrySize+4 {
		return nil, corruptionAt(name, 0, "segment list has %d bytes", size)
	}
	b := make([]byte, size)
	if err := readAt(f, name, b, 0); err != nil {
		return nil, err
	}
	return decodeList(name, b)
}

// findUnlisted collects the temporary files and the segments that are not in the list. It ignores other files.
func (l *loader) findUnlisted(list []listEntry) {
	for _, name := range l.names {
		number, isSegment := segmentNumber(name)
		live := slices.ContainsFunc(list, func(e listEntry) bool { return e.number == number })
		staleSegment := isSegment && !live
		if staleSegment || strings.HasSuffix(name, tempSuffix) {
			l.result.unlisted = append(l.result.unlisted, name)
		}
	}
}

// checkUnlistedEmpty reports corruption if an unlisted segment with a number above newer holds a valid first batch. A
// segment is durably listed before its first batch is written, so the list must be missing or outdated.
func (l *loader) checkUnlistedEmpty(names []string, newer uint64, format string) error {
	for _, name := range names {
		number, isSegment := segmentNumber(name)
		if !isSegment || number <= newer {
			continue
		}
		full := l.fs.PathJoin(l.dir, name)
		f, err := l.fs.Open(full)
		if err != nil {
			return fmt.Errorf("seglog: open %s: %w", full, err)
		}
		has, err := hasRecords(f, full, number)
		_ = f.Close()
		if err != nil {
			return err
		}
		if has {
			return corruptionAt(l.fs.PathJoin(l.dir, listName), 0, format, name)
		}
	}
	return nil
}

func hasRecords(f vfs.File, name string, number uint64) (bool, error) {
	h, err := readSegmentHeader(f, name)
	if errors.Is(err, ErrVersion) {
		return false, err
	}
	if err != nil || h.number != number {
		return false, nil //nolint:nilerr // a file without a valid header is removed, whatever it contains
	}
	seg := newSegment(h, name, f)
	size, err := fileSize(f, name)
	if err != nil {
		return false, err
	}
	s := &scanner{
		window: readWindow{file: f, name: name, size: min(size, h.size)},
		listed: listEntry{useID: h.useID}, pos: seg.end, chain: seg.chain,
	}
	_, _, err = s.readBatch()
	return err == nil, nil
}

func (l *loader) replaySegment(e listEntry, last bool) error {
	name := l.fs.PathJoin(l.dir, segmentName(e.number))
	if !slices.Contains(l.names, segmentName(e.number)) {
		return corruptionAt(name, 0, "listed segment is missing")
	}
	f, err := l.fs.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return corruptionAt(name, 0, "listed segment is missing")
	}
	if err != nil {
		return fmt.Errorf("seglog: open %s: %w", name, err)
	}
	h, err := readSegmentHeader(f, name)
	if err == nil && (h.number != e.number || h.useID != e.useID) {
		err = corruptionAt(name, 0, "file is from another use of the segment")
	}
	if err != nil {
		_ = f.Close()
		return err
	}
	seg := newSegment(h, name, f)
	l.result.state.segments = append(l.result.state.segments, seg)
	if l.watcher != nil {
		l.watcher.onSegment(seg, e)
	}
	l.result.end, err = scanSegment(seg, e, last, func(h batchHeader, recs []record) error {
		if l.watcher != nil {
			l.watcher.onBatch(h, recs)
		}
		return l.replayBatch(seg, h, recs)
	})
	if err == nil {
		seg.end, seg.chain = l.result.end.end, l.result.end.chain
	}
	return err
}

// replayBatch applies the records of one batch to the state.
func (l *loader) replayBatch(seg *segment, h batchHeader, recs []record) error {
	for i := range recs {
		err := errHeadFirst
		isFirst := h.offset == segmentHeaderSize && i == 0
		if (recs[i].kind == recordHead) == isFirst {
			err = l.replayRecord(seg, h, &recs[i])
		}
		if err != nil {
			return corruptionAt(seg.name, h.offset+batchHeaderSize+recs[i].offset, "%v record: %v", recs[i].kind, err)
		}
	}
	return nil
}

var (
	errHeadFirst  = errors.New("a head must be a segment's first record and nothing else may be")
	errHeadState  = errors.New("head contradicts the segments before it")
	errContiguous = errors.New("does not continue the log")
	errKind       = errors.New("unknown kind")
)

func (l *loader) replayRecord(seg *segment, h batchHeader, rec *record) error {
	st := &l.result.state
	switch rec.kind {
	case recordEntry:
		e, err := rec.decodeEntry()
		if err != nil {
			return err
		}
		if !st.canAppend(e.Index) {
			return errContiguous
		}
		st.addEntry(seg, e.Index, e.Term, h.offset+batchHeaderSize+rec.offset)
	case recordHead:
		return l.replayHead(seg, rec)
	case recordVote:
		v, err := rec.decodeVote()
		st.vote = v
		return err
	case recordTruncateSuffix:
		from, err := rec.decodeNumber(0, 2)
		if err != nil {
			return err
		}
		term, err := rec.decodeNumber(1, 2)
		st.truncateSuffix(from, term)
		return err
	case recordTruncatePrefix:
		n, err := rec.decodeNumber(0, 1)
		st.truncatePrefix(n)
		return err
	case recordReset:
		term, err := rec.decodeNumber(0, 1)
		st.reset(term)
		return err
	case recordPayload:
		st.payload = slices.Clone(rec.body)
		l.result.payloadSealed = h.kind == batchSeal
	default:
		return errKind
	}
	return nil
}

func (l *loader) replayHead(seg *segment, rec *record) error {
	hd, err := rec.decodeHead()
	if err != nil {
		return err
	}
	st := &l.result.state
	// The oldest segment's head initializes the state. Later heads are checked against the replayed state. A log's very
	// first segment may be empty, because a crash lost its only batch; the next head must then describe an empty log.
	if st.segments[0] == seg {
		st.initFromHead(&hd)
		return nil
	}
	if !st.matchesHead(&hd) {
		return errHeadState
	}
	st.payload = hd.payload
	l.result.payloadSealed = false
	return nil
}
