package storage

import (
	"bytes"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file finds the payloads that a linked pack names (pack.Resolve). The entry with the pack also deletes those messages,
// so the deletes of a batch are ignored. The result thus does not depend on how a replica groups entries into batches.

// messagePuts indexes the message rows that a batch puts. It is built when it is first needed.
type messagePuts struct {
	positions map[[messageKeySize]byte]int // in the batch's operations on message rows
	indexed   int                          // how many of those operations it covers
}

// lastPut returns the last value that the batch puts into a message row, or nil.
func (b *Batch) lastPut(key []byte) []byte {
	ops, puts := b.ops[prefixIndex(prefixMessage)], &b.puts
	if puts.positions == nil {
		puts.positions = make(map[[messageKeySize]byte]int)
	}
	for ; puts.indexed < len(ops); puts.indexed++ {
		if o := &ops[puts.indexed]; !o.isDelete && len(b.keyOf(o)) == messageKeySize {
			puts.positions[[messageKeySize]byte(b.keyOf(o))] = puts.indexed
		}
	}
	at, ok := puts.positions[[messageKeySize]byte(key)]
	switch {
	case !ok:
		return nil
	case ops[at].external != nil:
		return ops[at].external
	default:
		return bytes.Clone(b.arena[ops[at].valueStart:ops[at].valueEnd])
	}
}

// payloadOf returns at least the linked part of a message's payload, or nil if there is no such message.
func (b *Batch) payloadOf(target pack.Target) (payload []byte, err error) {
	if offered := b.store.offers.take(target); offered != nil {
		return offered, nil
	}
	stream, seq := target.Stream, target.Seq
	key := messageKey(make([]byte, 0, messageKeySize), stream, seq)
	row := b.lastPut(key)
	if row == nil {
		row, err = b.store.committedMessageRow(key)
	}
	if err != nil {
		return nil, err
	}
	if row == nil {
		b.store.countMissingPayload(stream, seq)
		return nil, nil
	}
	m, err := record.ParseMessage(seq, row)
	return m.Payload, err
}

// countMissingPayload counts a link to a message that does not exist. A leader links only to stored messages, so this
// replica has lost a row, or the leader has a bug. It logs the 1st, 2nd, 4th, 8th … such link.
func (s *Store) countMissingPayload(stream record.StreamID, seq uint64) {
	if count := s.missingPayloads.Add(1); count&(count-1) == 0 {
		s.log.Error(`a job's message is missing, so its history record has no payload; run "holdfast cluster verify"`,
			zap.Uint32("stream", uint32(stream)), zap.Uint64("seq", seq), zap.Uint64("records", count))
	}
}

// committedMessageRow returns a message row, or nil. Unlike other reads, it does not write the deferred commits first.
func (s *Store) committedMessageRow(key []byte) (row []byte, err error) {
	h, err := s.acquireWithoutDeferred()
	if err != nil {
		return nil, err
	}
	defer s.release(h)
	h.deferred.mu.Lock()
	row, err = h.deferred.batch.lastPut(key), h.deferred.err
	h.deferred.mu.Unlock()
	if row != nil || err != nil {
		return row, err
	}
	_, err = h.get(key, func(value []byte) error {
		row = bytes.Clone(value)
		return nil
	})
	return row, err
}
