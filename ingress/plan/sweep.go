package plan

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Kinds of sweeps. A sweep is any background task that stores its position in a row, so that the next leader continues it.
const (
	// SweepDead removes rows which a purge left dead; its cursor is a SweepCursor.
	SweepDead uint8 = 1
	// SweepLimits removes the messages that lowered limits do not allow; its cursor is
	// a SweepCursor, Seq 1 when the limits of all subjects are applied.
	SweepLimits uint8 = 2
	// SweepTimers tells the next leader that the stream has timers; its cursor is a time before which none is due.
	SweepTimers uint8 = 3
	// SweepInterest removes the messages of an interest stream that no consumer needs; its cursor is a SweepCursor
	// whose Seq is the lowest sequence left to look at.
	SweepInterest uint8 = 4
	// SweepRedrive moves dead letters back into a job queue; package deadletter defines its cursor.
	SweepRedrive uint8 = 5
	// SweepSources holds the positions of a mirror or of sources in their origins; package source defines its cursor.
	SweepSources uint8 = 6
	// SweepMove and SweepMoveCount belong to the group, and have stream 0; package move defines their cursors.
	SweepMove      uint8 = 7
	SweepMoveCount uint8 = 8
	// SweepPurge and the SweepPurges-1 kinds after it are purges of a part of a stream,
	// one each; their cursor is a PurgeCursor.
	SweepPurge  uint8 = 64
	SweepPurges int   = 128
)

// sweepRows bounds the rows, deleted ones included, that one step of a sweep passes.
const sweepRows = 4 * stepRows

// maxCursor is the size of the longest cursor that a Sweep command can hold.
const maxCursor = 1<<16 - 1

// PutSweep plans the row of an unfinished background task, with its cursor. A cursor that is too long is omitted, and the
// next leader then starts the task from the beginning.
func (s *Stream) PutSweep(kind uint8, cursor []byte) {
	if len(cursor) > maxCursor {
		cursor = nil
	}
	s.planner.markChanged(s)
	s.planner.builder.Sweep(&command.SweepStep{Stream: s.ID, Kind: kind, Cursor: cursor})
}

// SweepCursor returns the applied cursor of a kind, or nil.
func (s *Stream) SweepCursor(kind uint8) []byte {
	cursor, _, err := s.planner.store.SweepCursor(s.ID, kind)
	s.fatalIf(err)
	return cursor
}

// EndSweep plans the removal of the row of a finished background task.
func (s *Stream) EndSweep(kind uint8) {
	s.planner.markChanged(s)
	s.planner.builder.Sweep(&command.SweepStep{Stream: s.ID, Kind: kind, Done: true})
}

// SweepCursor is the position of a SweepDead, which has two phases. The first passes the subject index, and continues at
// the row of Subject and Seq. A Seq without a Subject means that this phase is done. The second passes the counters of the
// subjects, and continues behind the subject After. SweepLimits and SweepInterest use its encoding with other meanings.
type SweepCursor struct {
	After, Subject string
	Seq            uint64
}

func (c SweepCursor) rowsDone() bool { return c.Subject == "" && c.Seq > 0 }

// Encode returns the cursor as its row holds it.
func (c SweepCursor) Encode() []byte {
	b := codec.AppendField(nil, c.After)
	b = codec.AppendField(b, c.Subject)
	return binary.AppendUvarint(b, c.Seq)
}

// ParseSweepCursor decodes the result of Encode. An empty cursor is the start. Errors wrap record.ErrFormat.
func ParseSweepCursor(b []byte) (SweepCursor, error) {
	if len(b) == 0 {
		return SweepCursor{}, nil
	}
	r := codec.Reader{Rest: b}
	c := SweepCursor{After: r.Text(), Subject: r.Text(), Seq: r.Uvarint()}
	return c, checkEnd(&r, "sweep cursor")
}

// PurgeCursor describes a purge of a part of a stream, and its progress.
type PurgeCursor struct {
	// Filter is the subject that is purged, empty for all.
	Filter string
	// From is the sequence at which the next step begins, and UpTo the last one that may be removed.
	From, UpTo uint64
	// Purged counts the messages removed so far.
	Purged uint64
	// Reply is the subject for the reply, which is sent only until Deadline (nanoseconds since 1970).
	Reply    string
	Deadline int64
}

// Encode returns the cursor as its row holds it.
func (c *PurgeCursor) Encode() []byte {
	b := codec.AppendField(nil, c.Filter)
	b = codec.AppendUvarints(b, c.From, c.UpTo, c.Purged)
	b = codec.AppendField(b, c.Reply)
	return binary.AppendUvarint(b, uint64(c.Deadline))
}

// ParsePurgeCursor decodes the result of Encode. Errors wrap record.ErrFormat.
func ParsePurgeCursor(b []byte) (PurgeCursor, error) {
	r := codec.Reader{Rest: b}
	c := PurgeCursor{
		Filter: r.Text(), From: r.Uvarint(), UpTo: r.Uvarint(), Purged: r.Uvarint(), Reply: r.Text(),
		Deadline: int64(r.Uvarint()),
	}
	return c, checkEnd(&r, "purge cursor")
}

// checkEnd returns an error unless r has read a whole cursor.
func checkEnd(r *codec.Reader, what string) error {
	if !r.Complete() {
		return fmt.Errorf("%w: %s", record.ErrFormat, what)
	}
	return nil
}

// TakeDead reports whether a PurgeAll or PurgeBelow was applied since the last call, and left dead rows for Sweep.
func (s *Stream) TakeDead() bool {
	dead := s.needsSweep
	s.needsSweep = false
	return dead
}

// SweepLimit bounds one step of a sweep: the rows that it removes, and the subjects that it checks and keeps.
type SweepLimit struct{ Rows, Subjects int }

func (l SweepLimit) exhausted() bool { return l.Rows <= 0 || l.Subjects <= 0 }

// Sweep plans one step of the removal of the dead rows that a purge left below the first sequence: rows of the subject
// index, and the counters of subjects without messages. The index is scanned separately from the counters, because a
// subject's counters are deleted with its last message while its dead index rows are not.
//
// The step starts at a cursor, and returns the next cursor and whether there is more to do. It plans the sweep's own row
// too, so that another leader can continue, unless it has removed nothing and is not the last.
func (s *Stream) Sweep(at SweepCursor, limit SweepLimit) (next SweepCursor, more bool) {
	left := limit
	next = at
	if !at.rowsDone() {
		next, more = s.sweepRows(at, &left)
	}
	if !more {
		next.After, more = s.sweepCounters(next.After, &left)
	}
	switch {
	case more && left.Rows == limit.Rows:
		return next, true
	case s.needsSweep || s.purgedIn != 0: // a later purge needs a sweep from the start
		s.PutSweep(SweepDead, nil)
	case more:
		s.PutSweep(SweepDead, next.Encode())
	default:
		s.EndSweep(SweepDead)
	}
	return next, more
}

func (s *Stream) sweepRows(at SweepCursor, left *SweepLimit) (next SweepCursor, more bool) {
	first := s.state.FirstSeq
	next = SweepCursor{After: at.After, Seq: 1}
	visit := func(subject string, seq uint64) bool {
		switch {
		case left.exhausted():
			next.Subject, next.Seq = subject, seq
			more = true
			return false
		case seq >= first:
			left.Subjects--
		default:
			left.Rows--
			s.indexDeletes = append(s.indexDeletes, command.IndexEntry{
				Kind: command.IndexSubject, Stream: s.ID, Name: subject, Seq: seq,
			})
		}
		return true
	}
	end := s.scanLimited(sweepRows, func(store Store) error {
		return store.SubjectRows(s.ID, at.Subject, at.Seq, first, visit)
	})
	if end != nil {
		next.Subject, next.Seq = end.Subject, end.Seq+1
		more = true
	}
	return next, more
}

func (s *Stream) sweepCounters(after string, left *SweepLimit) (next string, more bool) {
	next = after
	visit := func(subject string, st record.SubjectStat) bool {
		more = left.exhausted()
		if more {
			return false
		}
		if _, planned := s.subjects.Get(subject); planned || st.Last >= s.state.FirstSeq {
			left.Subjects--
		} else {
			left.Rows--
			s.putStat(subject, record.SubjectStat{})
		}
		next = subject
		return true
	}
	end := s.scanLimited(sweepRows, func(store Store) error { return store.Subjects(s.ID, "", after, visit) })
	if end != nil {
		return end.Subject, true
	}
	return next, more
}
