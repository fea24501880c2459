package storage

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// jobPrefixSize is the length of the prefix byte and stream ID that precede the caller's key in a row of a job index.
const jobPrefixSize = streamPrefixSize

func jobKey(dst []byte, stream record.StreamID, key []byte) []byte {
	return append(appendStream(dst, prefixJob, stream), key...)
}

// PutJobRow stores a row of the index of a job queue. Key and value are opaque here.
func (b *Batch) PutJobRow(stream record.StreamID, key, value []byte) {
	at := len(b.arena)
	b.arena = jobKey(b.arena, stream, key)
	b.addPut(at, len(b.arena), value)
}

// DeleteJobRow removes a row of the index of a job queue.
func (b *Batch) DeleteJobRow(stream record.StreamID, key []byte) {
	at := len(b.arena)
	b.arena = jobKey(b.arena, stream, key)
	b.addDelete(at)
}

// DeleteJobRows removes the rows of the index of a job queue with keys in [from, to).
func (b *Batch) DeleteJobRows(stream record.StreamID, from, to []byte) {
	if bytes.Compare(from, to) >= 0 {
		return
	}
	at := len(b.arena)
	b.arena = jobKey(b.arena, stream, from)
	mid := len(b.arena)
	b.arena = jobKey(b.arena, stream, to)
	b.addRangeDelete(at, mid)
}

// JobRow returns a copy of a row of the index of a job queue. ok reports whether the row exists.
func (s *Store) JobRow(stream record.StreamID, key []byte) (value []byte, ok bool, err error) {
	ok, err = s.get(jobKey(make([]byte, 0, jobPrefixSize+len(key)), stream, key), func(v []byte) error {
		value = bytes.Clone(v)
		return nil
	})
	return value, ok, err
}

// JobRows calls f for the rows of the index of a job queue with keys in [from, to), in order, until f returns false. The
// bytes are valid during the call only. The scan visits at most about the given number of rows, deleted ones included.
// If it reaches that limit, resume is the last key that it visited; f may already have seen that row.
func (s *Store) JobRows(
	stream record.StreamID, from, to []byte, rows int, f func(key, value []byte) bool,
) (resume []byte, err error) {
	h, err := s.acquire()
	if err != nil {
		return nil, err
	}
	view := newView(&meter{owner: s, handle: h, reader: h.db, limit: seekCost + rows})
	err = view.scan(jobKey(nil, stream, from), jobKey(nil, stream, to), func(it *pebble.Iterator) (bool, error) {
		return f(it.Key()[jobPrefixSize:], it.Value()), nil
	})
	if limit, ok := errors.AsType[*record.LimitError](err); ok {
		resume, err = []byte(limit.JobKey), nil
	}
	return resume, errors.Join(err, view.Close())
}
