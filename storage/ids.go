package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file stores the message IDs by which a stream detects duplicate publishes (rows F and G in doc.go). They are grouped
// in generations, so that expired IDs are deleted as one range.

const (
	idKeyPrefixSize = 1 + 4 + 8 // the key before the ID: prefix, stream, generation
	idValueSize     = 8 + 8     // sequence, time
)

func generationPrefix(dst []byte, stream record.StreamID, generation uint64) []byte {
	return binary.BigEndian.AppendUint64(appendStream(dst, prefixID, stream), generation)
}

// PutID stores a message ID in a generation of its stream. A generation is a set of IDs that are deleted together.
func (b *Batch) PutID(stream record.StreamID, generation uint64, row record.DedupRow) {
	at := len(b.arena)
	b.arena = append(generationPrefix(b.arena, stream, generation), row.ID...)
	val := len(b.arena)
	b.arena = appendDedup(b.arena, row.Seq, row.Time)
	b.addPut(at, val, nil)
}

// DeleteIDs removes a generation of message IDs.
func (b *Batch) DeleteIDs(stream record.StreamID, generation uint64) {
	at := len(b.arena)
	b.arena = generationPrefix(b.arena, stream, generation)
	b.deletePrefix(at)
}

// PutIDIndex stores a stream's list of generations, which is opaque here.
func (b *Batch) PutIDIndex(stream record.StreamID, index []byte) {
	at := len(b.arena)
	b.arena = appendStream(b.arena, prefixIDIndex, stream)
	b.addPut(at, len(b.arena), index)
}

// IDIndex returns the list that PutIDIndex stored, or nil.
func (s *Store) IDIndex(stream record.StreamID) (index []byte, err error) {
	_, err = s.get(appendStream(nil, prefixIDIndex, stream), func(v []byte) error {
		index = bytes.Clone(v)
		return nil
	})
	return index, err
}

// FindID returns the sequence and time of a message ID in the first of these generations that has it. The sequence is 0 if
// none has.
func (s *Store) FindID(stream record.StreamID, generations []uint64, id string) (seq uint64, at int64, err error) {
	err = s.withHandle(func(h *handle) error {
		lower := appendStream(nil, prefixID, stream)
		// Get ignores the Bloom filters of the last level, and would read a block there for every generation.
		it, err := h.db.NewIter(&pebble.IterOptions{
			LowerBound: lower, UpperBound: appendSuccessor(nil, lower), UseL6Filters: true,
		})
		if err != nil {
			return h.wrapCorruption(err)
		}
		key := make([]byte, 0, idKeyPrefixSize+len(id))
		for i := 0; i < len(generations) && seq == 0 && it.Error() == nil; i++ {
			key = append(generationPrefix(key[:0], stream, generations[i]), id...)
			if !it.SeekPrefixGE(key) {
				continue
			}
			v := it.Value()
			if len(v) != idValueSize {
				err := fmt.Errorf("%w: ID row of %d bytes", record.ErrFormat, len(v))
				return errors.Join(h.malformedRow(key, err), it.Close())
			}
			seq, at = binary.BigEndian.Uint64(v), int64(binary.BigEndian.Uint64(v[8:]))
		}
		return h.wrapCorruption(it.Close())
	})
	return seq, at, err
}

// IDs calls f for the message IDs in the generations of a stream, until f returns false.
func (s *Store) IDs(stream record.StreamID, f func(id string) bool) error {
	lower := appendStream(nil, prefixID, stream)
	return s.scan(lower, appendSuccessor(nil, lower), func(it *pebble.Iterator) (bool, error) {
		if len(it.Key()) < idKeyPrefixSize {
			return false, fmt.Errorf("%w: ID row with a key of %d bytes", record.ErrFormat, len(it.Key()))
		}
		return f(string(it.Key()[idKeyPrefixSize:])), nil
	})
}
