package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// timerKeySize is the length of a timer's key: prefix, stream, time, sequence, kind. A timer has no value.
const timerKeySize = 1 + 4 + 8 + 8 + 1

func timerKey(dst []byte, stream record.StreamID, t record.Timer) []byte {
	dst = binary.BigEndian.AppendUint64(appendStream(dst, prefixTimer, stream), uint64(t.At))
	return append(binary.BigEndian.AppendUint64(dst, t.Seq), t.Kind)
}

// parseTimerKey reads a key of timerKeySize bytes.
func parseTimerKey(key []byte) record.Timer {
	return record.Timer{At: int64(binary.BigEndian.Uint64(key[5:])), Seq: binary.BigEndian.Uint64(key[13:]), Kind: key[21]}
}

// PutTimer stores a timer of a message.
func (b *Batch) PutTimer(stream record.StreamID, t record.Timer) {
	at := len(b.arena)
	b.arena = timerKey(b.arena, stream, t)
	b.addPut(at, len(b.arena), nil)
}

// DeleteTimer removes a timer.
func (b *Batch) DeleteTimer(stream record.StreamID, t record.Timer) {
	at := len(b.arena)
	b.arena = timerKey(b.arena, stream, t)
	b.addDelete(at)
}

// DeleteTimers removes all timers of a stream.
func (b *Batch) DeleteTimers(stream record.StreamID) {
	at := len(b.arena)
	b.arena = appendStream(b.arena, prefixTimer, stream)
	b.deletePrefix(at)
}

// Timers calls f for the timers of a stream, in order, starting at from, until f returns false. The scan visits at most
// about the given number of rows, deleted ones included. If it reaches that limit, resume is where to continue; f may
// already have seen that timer.
func (s *Store) Timers(
	stream record.StreamID, from record.Timer, rows int, f func(record.Timer) bool,
) (resume *record.Timer, err error) {
	h, err := s.acquire()
	if err != nil {
		return nil, err
	}
	view := newView(&meter{owner: s, handle: h, reader: h.db, limit: seekCost + rows})
	upper := appendSuccessor(nil, appendStream(nil, prefixTimer, stream))
	err = view.scan(timerKey(nil, stream, from), upper, func(it *pebble.Iterator) (bool, error) {
		if len(it.Key()) != timerKeySize {
			return false, fmt.Errorf("%w: timer row with a key of %d bytes", record.ErrFormat, len(it.Key()))
		}
		return f(parseTimerKey(it.Key())), nil
	})
	if limit, ok := errors.AsType[*record.LimitError](err); ok {
		resume, err = &limit.Timer, nil
	}
	return resume, errors.Join(err, view.Close())
}

// SweepCursor returns the cursor of a stream's unfinished background task of one kind. ok reports whether it exists.
func (s *Store) SweepCursor(stream record.StreamID, kind uint8) (cursor []byte, ok bool, err error) {
	ok, err = s.get(sweepKey(nil, stream, kind), func(v []byte) error {
		cursor = bytes.Clone(v)
		return nil
	})
	return cursor, ok, err
}
