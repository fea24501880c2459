package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Message returns a copy of a message, or an error that wraps record.ErrNotFound. The caller must not ask for a sequence
// below the stream's first, because obsolete rows may remain there.
func (s *Store) Message(stream record.StreamID, seq uint64) (record.Message, error) {
	var m record.Message
	ok := false
	_, err := s.get(messageKey(nil, stream, seq), func(v []byte) (err error) {
		ok = !pack.Is(v)
		if ok {
			m, err = record.ParseMessage(seq, bytes.Clone(v))
		}
		return err
	})
	if err == nil && !ok {
		m, ok, err = s.packedMessage(stream, seq)
	}
	if err == nil && !ok {
		err = fmt.Errorf("message %d of stream %d: %w", seq, stream, record.ErrNotFound)
	}
	return m, err
}

// Scan calls f for the serialized messages of a stream, in order, starting at from, until f returns false. The bytes are
// valid during the call only. from must be at least the stream's first sequence, because skipping the deleted rows below
// it is slow.
func (s *Store) Scan(stream record.StreamID, from uint64, f func(seq uint64, serialized []byte) bool) error {
	u := unpacker{store: s, stream: stream, from: from}
	return s.scanSeqs(messageKey(nil, stream, from), messageKeySize, func(it *pebble.Iterator) (bool, error) {
		row := it.Value()
		if pack.Is(row) {
			return u.eachMessage(it.Key(), row, f)
		}
		return f(trailingUint64(it.Key()), row), nil
	})
}

// ScanKeys is Scan without the messages themselves.
func (s *Store) ScanKeys(stream record.StreamID, from uint64, f func(seq uint64) bool) error {
	u := unpacker{store: s, stream: stream, from: from}
	return s.scanSeqs(messageKey(nil, stream, from), messageKeySize, func(it *pebble.Iterator) (bool, error) {
		if row := it.Value(); pack.Is(row) {
			return u.eachRecord(it.Key(), row, func(r pack.Record) bool { return f(r.Seq) })
		}
		return f(trailingUint64(it.Key())), nil
	})
}

// ScanSubject calls f for the sequences of a subject, in order, starting at from, until f returns false. from must be at
// least the stream's first sequence, because obsolete rows may remain below it.
func (s *Store) ScanSubject(
	stream record.StreamID, subject string, from uint64, f func(seq uint64) bool,
) error {
	lower, u := subjectKey(nil, stream, subject, from), unpacker{store: s, stream: stream, from: from}
	return s.scanSeqs(lower, len(lower), func(it *pebble.Iterator) (bool, error) {
		return u.eachListedSeq(it.Key(), it.Value(), f)
	})
}

// scanSeqs scans from lower, a key of size bytes that ends in a sequence, through all keys that differ only in the sequence.
func (s *Store) scanSeqs(lower []byte, size int, f func(it *pebble.Iterator) (bool, error)) error {
	upper := appendSuccessor(nil, lower[:size-8])
	return s.scan(lower, upper, func(it *pebble.Iterator) (bool, error) {
		if len(it.Key()) != size {
			return false, fmt.Errorf("%w: key of %d bytes, want %d", record.ErrFormat, len(it.Key()), size)
		}
		return f(it)
	})
}

// SubjectRows lets a sweep find obsolete subject rows. It calls f for the subject rows of a stream, ordered by subject and
// sequence, starting at (subject, from), until f returns false. For each subject it visits the rows with a sequence less
// than below and the first row after those, and then seeks to the next subject. It therefore also finds the rows of
// subjects that have no messages left, and a subject with many messages costs one seek. For the row of a pack, seq is
// the pack's key.
func (s *Store) SubjectRows(
	stream record.StreamID, subject string, from, below uint64, f func(subject string, seq uint64) bool,
) error {
	lower := subjectKey(nil, stream, subject, from)
	upper := appendSuccessor(nil, appendStream(nil, prefixSubject, stream))
	return s.iterate(lower, upper, func(c rowIterator) error {
		var nextSubject []byte
		state := c.seek(lower)
		for state == pebble.IterValid {
			key := c.iter.Key()
			name, seq, err := parseSubjectKey(key)
			if err != nil {
				return c.handle.malformedRow(key, err)
			}
			if !f(string(name), seq) {
				break
			}
			if seq < below {
				state = c.next()
				continue
			}
			nextSubject = appendSuccessor(nextSubject[:0], key[:len(key)-8])
			state = c.seek(nextSubject)
		}
		return c.stopError(state)
	})
}

// NextBySubject returns the first sequence of a subject at or after from. ok reports whether there is one. from must be
// at least the stream's first sequence.
func (s *Store) NextBySubject(
	stream record.StreamID, subject string, from uint64,
) (seq uint64, ok bool, err error) {
	err = s.ScanSubject(stream, subject, from, func(n uint64) bool {
		seq, ok = n, true
		return false
	})
	return seq, ok, err
}

// PrevBySubject returns the last sequence of a subject in [floor, upTo]. ok reports whether there is one. floor is the
// stream's first sequence.
func (s *Store) PrevBySubject(
	stream record.StreamID, subject string, floor, upTo uint64,
) (seq uint64, ok bool, err error) {
	if floor > upTo {
		return 0, false, nil
	}
	u := unpacker{store: s, stream: stream, from: floor}
	keepHighest := func(n uint64) bool {
		if n <= upTo {
			seq, ok = n, true
		}
		return n < upTo
	}
	lower, upper := subjectKey(nil, stream, subject, floor), append(subjectKey(nil, stream, subject, maxPackKey(upTo)), 0)
	err = s.iterate(lower, upper, func(c rowIterator) (err error) {
		key := subjectKey(nil, stream, subject, upTo)
		state := c.seek(key) // the row of a pack may list sequences below its key
		if state == pebble.IterValid {
			_, err = u.eachListedSeq(c.iter.Key(), c.iter.Value(), keepHighest)
		}
		if err != nil || ok || state == pebble.IterAtLimit {
			return cmp.Or(err, c.stopError(state))
		}
		state = c.seekBelow(key)
		if state == pebble.IterValid {
			_, err = u.eachListedSeq(c.iter.Key(), c.iter.Value(), keepHighest)
		}
		return cmp.Or(err, c.stopError(state))
	})
	return seq, ok && err == nil, err
}

// SubjectStat returns the counters of a subject. ok reports whether they exist.
func (s *Store) SubjectStat(
	stream record.StreamID, subject string,
) (stat record.SubjectStat, ok bool, err error) {
	ok, err = s.get(statKey(nil, stream, subject), func(v []byte) (err error) {
		stat, err = record.ParseSubjectStat(v)
		return err
	})
	return stat, ok, err
}

// Subjects calls f for the counters of a stream's subjects, in byte order, until f returns false. It visits the subjects
// that start with prefix (the literal part of a wildcard filter) and are greater than after, which may be empty.
func (s *Store) Subjects(
	stream record.StreamID, prefix, after string, f func(subject string, stat record.SubjectStat) bool,
) error {
	lower := statKey(nil, stream, prefix)
	upper := appendSuccessor(nil, lower)
	if after != "" {
		// The smallest key after a key is that key and a NUL.
		if next := append(statKey(nil, stream, after), 0); bytes.Compare(next, lower) > 0 {
			lower = next
		}
	}
	if bytes.Compare(lower, upper) >= 0 {
		return nil
	}
	return s.scan(lower, upper, func(it *pebble.Iterator) (bool, error) {
		stat, err := record.ParseSubjectStat(it.Value())
		return err == nil && f(string(it.Key()[streamPrefixSize:]), stat), err
	})
}

// Dedup returns the row of a message ID. ok reports whether it exists. The caller checks whether its time is still within
// the duplicate window.
func (s *Store) Dedup(stream record.StreamID, id string) (row record.DedupRow, ok bool, err error) {
	ok, err = s.get(dedupKey(nil, stream, id), func(v []byte) error {
		if len(v) != idValueSize {
			return fmt.Errorf("%w: dedup row of %d bytes", record.ErrFormat, len(v))
		}
		row = record.DedupRow{ID: id, Seq: binary.BigEndian.Uint64(v), Time: int64(binary.BigEndian.Uint64(v[8:]))}
		return nil
	})
	return row, ok, err
}

// DedupUntil calls f for the message IDs of a stream with times in [from, until], oldest first, until f returns false.
// from should be the time of the oldest ID that may remain, because skipping the deleted rows before it is slow.
func (s *Store) DedupUntil(stream record.StreamID, from, until int64, f func(record.DedupRow) bool) error {
	if from > until {
		return nil
	}
	lower := dedupTimeKey(nil, stream, from, "")
	upper := appendSuccessor(nil, dedupTimeKey(nil, stream, until, ""))
	return s.scan(lower, upper, func(it *pebble.Iterator) (bool, error) {
		key := it.Key()
		const idOffset = streamPrefixSize + 8 // after the time
		if len(key) < idOffset || len(it.Value()) != 8 {
			return false, fmt.Errorf("%w: dedup time row of %d and %d bytes",
				record.ErrFormat, len(key), len(it.Value()))
		}
		return f(record.DedupRow{
			ID:   string(key[idOffset:]),
			Seq:  binary.BigEndian.Uint64(it.Value()),
			Time: timeOf(binary.BigEndian.Uint64(key[streamPrefixSize:])),
		}), nil
	})
}
