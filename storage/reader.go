package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file reads streams, consumers, pending rows, due rows, sweeps and meta rows. reader_message.go reads messages and
// their indexes. Both are built on Store.get and Store.scan.

// scan calls f for the rows with keys in [lower, upper), in order, until f returns false. Key and value are valid during
// the call. It reads the state as of its start. An error of f is reported as a malformed row.
func (h *handle) scan(lower, upper []byte, f func(it *pebble.Iterator) (bool, error)) error {
	it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return h.wrapCorruption(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		more, err := f(it)
		if err != nil {
			return errors.Join(h.malformedRow(it.Key(), err), it.Close())
		}
		if !more {
			break
		}
	}
	return h.wrapCorruption(errors.Join(it.Error(), it.Close()))
}

// withHandle calls f with the active database, and keeps that open during the call.
func (s *Store) withHandle(f func(h *handle) error) error {
	h, err := s.acquire()
	if err != nil {
		return err
	}
	defer s.release(h)
	return f(h)
}

// scan is handle.scan on the active database, or through the meter of a view.
func (s *Store) scan(lower, upper []byte, f func(it *pebble.Iterator) (bool, error)) error {
	return s.iterate(lower, upper, func(c rowIterator) error {
		state := c.seek(lower)
		for ; state == pebble.IterValid; state = c.next() {
			more, err := f(c.iter)
			if err != nil {
				return c.handle.malformedRow(c.iter.Key(), err)
			}
			if !more {
				break
			}
		}
		return c.stopError(state)
	})
}

// get is handle.get on the active database, or through the meter of a view.
func (s *Store) get(key []byte, f func(val []byte) error) (ok bool, err error) {
	if s.meter != nil {
		return s.meter.get(key, f)
	}
	h, err := s.acquire()
	if err != nil {
		return false, err
	}
	defer s.release(h)
	return h.get(key, f)
}

// Stream returns the description and the counters of a stream, or an error that
// wraps record.ErrNotFound.
func (s *Store) Stream(stream record.StreamID) (record.StoredStream, error) {
	var out record.StoredStream
	found := false
	lower := appendStream(nil, prefixStream, stream)
	err := s.scanStreams(lower, appendSuccessor(nil, lower), func(row *record.StoredStream) bool {
		out, found = *row, true
		return false
	})
	if err == nil && !found {
		err = fmt.Errorf("stream %d: %w", stream, record.ErrNotFound)
	}
	return out, err
}

// StreamState returns the counters of a stream, or an error that wraps record.ErrNotFound.
func (s *Store) StreamState(stream record.StreamID) (record.StreamState, error) {
	row, err := s.Stream(stream)
	return row.State, err
}

// Streams calls f for every stream in the order of their ids until it returns
// false. The row may be kept.
func (s *Store) Streams(f func(record.StoredStream) bool) error {
	lower := []byte{prefixStream}
	return s.scanStreams(lower, appendSuccessor(nil, lower), func(row *record.StoredStream) bool { return f(*row) })
}

// scanStreams combines the description row and the state row of each stream, and calls f with the result.
func (s *Store) scanStreams(lower, upper []byte, f func(*record.StoredStream) bool) error {
	var row *record.StoredStream
	stopped := false
	err := s.scan(lower, upper, func(it *pebble.Iterator) (more bool, err error) {
		key := it.Key()
		if len(key) != streamKeySize {
			return false, fmt.Errorf("%w: key of %d bytes", record.ErrFormat, len(key))
		}
		if row != nil && row.ID != keyStream(key) {
			stopped = !f(row)
			if stopped {
				return false, nil
			}
			row = nil
		}
		if row == nil {
			row = &record.StoredStream{ID: keyStream(key)}
		}
		if key[streamKeySize-1] == partDescription {
			row.Description = bytes.Clone(it.Value())
			return true, nil
		}
		row.State, err = record.ParseStreamState(it.Value())
		return true, err
	})
	if err == nil && row != nil && !stopped {
		f(row)
	}
	return err
}

// Consumers calls f for every consumer of a stream in the order of their ids
// until it returns false. The row may be kept.
func (s *Store) Consumers(stream record.StreamID, f func(record.StoredConsumer) bool) error {
	lower := appendStream(nil, prefixConsumer, stream)
	return s.scanConsumers(lower, appendSuccessor(nil, lower), func(row *record.StoredConsumer) bool { return f(*row) })
}

// AllConsumers calls f for every consumer of every stream, in the order of streams and
// ids, until it returns false. The row may be kept.
func (s *Store) AllConsumers(f func(record.StoredConsumer) bool) error {
	lower := []byte{prefixConsumer}
	return s.scanConsumers(lower, appendSuccessor(nil, lower), func(row *record.StoredConsumer) bool { return f(*row) })
}

// scanConsumers combines the description row and the state row of each consumer, and calls f with the result.
func (s *Store) scanConsumers(lower, upper []byte, f func(*record.StoredConsumer) bool) error {
	var row *record.StoredConsumer
	stopped := false
	err := s.scan(lower, upper, func(it *pebble.Iterator) (more bool, err error) {
		key := it.Key()
		if len(key) != consumerKeySize {
			return false, fmt.Errorf("%w: key of %d bytes", record.ErrFormat, len(key))
		}
		stream, id := keyStream(key), record.ConsumerID(binary.BigEndian.Uint32(key[streamPrefixSize:]))
		if row != nil && (row.ID != id || row.Stream != stream) {
			stopped = !f(row)
			if stopped {
				return false, nil
			}
			row = nil
		}
		if row == nil {
			row = &record.StoredConsumer{Stream: stream, ID: id}
		}
		if key[consumerKeySize-1] == partDescription {
			row.Description = bytes.Clone(it.Value())
			return true, nil
		}
		row.State, err = record.ParseConsumerState(it.Value())
		return true, err
	})
	if err == nil && row != nil && !stopped {
		f(row)
	}
	return err
}

// Pendings calls f for the pending rows of a consumer, in order, starting at the stream sequence from, until f returns
// false. Pass the consumer's ack floor + 1 rather than 0, because skipping the deleted rows below it is slow.
func (s *Store) Pendings(
	stream record.StreamID, consumer record.ConsumerID, from uint64, f func(record.Pending) bool,
) error {
	upper := appendSuccessor(nil, pendingPrefix(nil, stream, consumer))
	return s.scan(pendingKey(nil, stream, consumer, from), upper, func(it *pebble.Iterator) (bool, error) {
		if len(it.Key()) != pendingKeySize {
			return false, fmt.Errorf("%w: key of %d bytes", record.ErrFormat, len(it.Key()))
		}
		p, err := record.ParsePending(trailingUint64(it.Key()), it.Value())
		return err == nil && f(p), err
	})
}

// Due calls f for the due rows from a bucket on, in the order of bucket, stream
// and ticket, until it returns false.
func (s *Store) Due(from uint64, f func(record.DueRow) bool) error {
	lower := dueKey(nil, from, 0, 0)
	return s.scan(lower, []byte{prefixDue + 1}, func(it *pebble.Iterator) (bool, error) {
		key, val := it.Key(), it.Value()
		if len(key) != dueKeySize || len(val) != 1 {
			return false, fmt.Errorf("%w: due row of %d and %d bytes", record.ErrFormat, len(key), len(val))
		}
		return f(record.DueRow{
			Bucket: int64(binary.BigEndian.Uint64(key[1:])),
			Stream: record.StreamID(binary.BigEndian.Uint32(key[9:])),
			Ticket: trailingUint64(key),
			Kind:   val[0],
		}), nil
	})
}

// Sweeps calls f for every unfinished sweep until it returns false. The row may be kept.
func (s *Store) Sweeps(f func(record.SweepRow) bool) error {
	return s.scan([]byte{prefixSweep}, []byte{prefixSweep + 1}, func(it *pebble.Iterator) (bool, error) {
		key := it.Key()
		if len(key) != sweepKeySize {
			return false, fmt.Errorf("%w: key of %d bytes", record.ErrFormat, len(key))
		}
		row := record.SweepRow{Stream: keyStream(key), Kind: key[sweepKeySize-1], Cursor: bytes.Clone(it.Value())}
		return f(row), nil
	})
}

// Meta returns a meta row. Version is 0 if the row does not exist.
func (s *Store) Meta(key string) (record.MetaRow, error) {
	row := record.MetaRow{Key: key}
	_, err := s.get(metaRowKey(nil, key), func(v []byte) (err error) {
		row, err = parseMetaRow(key, v)
		return err
	})
	return row, err
}

// ScanMeta calls f for the meta rows whose keys start with prefix, in key
// order, until it returns false. The row may be kept.
func (s *Store) ScanMeta(prefix string, f func(record.MetaRow) bool) error {
	lower := metaRowKey(nil, prefix)
	return s.scan(lower, appendSuccessor(nil, lower), func(it *pebble.Iterator) (bool, error) {
		row, err := parseMetaRow(string(it.Key()[1:]), it.Value())
		return err == nil && f(row), err
	})
}
