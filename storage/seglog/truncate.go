package seglog

import (
	"fmt"

	"go.uber.org/zap"
)

// TruncatePrefix drops the entries <= upTo and returns when that is durable. Segments left without entries
// are kept for re-use or removed. An upTo below FirstIndex does nothing.
func (l *Log) TruncatePrefix(upTo uint64) error {
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	if err := l.beginWrite(); err != nil {
		return err
	}
	defer l.endWrite()
	if l.view.state.last == 0 || upTo < l.view.state.first {
		return nil
	}
	encode := func(b *batch) { b.addNumbers(recordTruncatePrefix, upTo+1) }
	apply := func(st *state) {
		st.truncatePrefix(upTo + 1)
		l.view.tail.dropBelow(upTo + 1)
	}
	if err := l.writeControlRecord(encode, apply); err != nil {
		return err
	}
	return l.dropSegments()
}

// TruncateSuffix drops the entries >= from and returns when that is durable. The record carries the current
// term, which TruncationTerm then returns. A from above LastIndex does nothing.
func (l *Log) TruncateSuffix(from uint64) error {
	if from == 0 {
		return fmt.Errorf("%w: suffix truncation from index 0, the first index is 1", ErrOutOfOrder)
	}
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	if err := l.beginWrite(); err != nil {
		return err
	}
	defer l.endWrite()
	if from > l.view.state.last {
		return nil
	}
	return l.writeSuffixTruncation(from, l.view.state.vote.term)
}

// writeSuffixTruncation durably drops the entries >= from, and stores term as the truncation term.
func (l *Log) writeSuffixTruncation(from, term uint64) error {
	encode := func(b *batch) { b.addNumbers(recordTruncateSuffix, from, term) }
	return l.writeControlRecord(encode, func(st *state) {
		st.truncateSuffix(from, term)
		l.view.tail.dropFrom(from)
	})
}

// Reset drops all entries because a snapshot replaces them, and returns when that is durable. The next Append
// may start at any index. Like a suffix truncation it records the current term, also if the log was empty.
func (l *Log) Reset() error {
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	if err := l.beginWrite(); err != nil {
		return err
	}
	defer l.endWrite()
	term := l.view.state.vote.term
	encode := func(b *batch) { b.addNumbers(recordReset, term) }
	apply := func(st *state) {
		st.reset(term)
		l.view.tail.dropFrom(0)
	}
	if err := l.writeControlRecord(encode, apply); err != nil {
		return err
	}
	return l.dropSegments()
}

// dropSegments releases the oldest segments that hold no live entry. The next segment's head repeats the rest of their
// state. That head is durable, because the caller has just written to the active segment.
func (l *Log) dropSegments() error {
	n := l.view.state.droppableSegments()
	if n == 0 {
		return nil
	}
	dropped, kept := l.view.state.segments[:n], l.view.state.segments[n:]
	err := l.replaceList(kept)
	if err != nil && isNoSpace(err) && l.failed.Load() == nil {
		// The truncation itself is durable. The next one releases the segments.
		l.cfg.Logger.Warn("the disk is too full to release log segments", zap.String("dir", l.cfg.Dir), zap.Error(err))
		return nil
	}
	if err != nil {
		return err
	}
	l.view.mu.Lock()
	l.view.state.segments = append([]*segment(nil), kept...)
	l.view.mu.Unlock()
	for _, seg := range dropped {
		if err := l.pool.recycle(seg); err != nil {
			// The file stays unlisted and is removed by the next Open.
			l.cfg.Logger.Warn("cannot remove a dropped log segment", zap.String("file", seg.name),
				zap.Error(err))
		}
	}
	return nil
}

// Trim removes the spare segments to free disk space. The next segments are then created as new files.
func (l *Log) Trim() error { return l.pool.removeSpares() }
