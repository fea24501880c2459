package storage

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A pack (package pack) stores several messages of a stream in one row, whose key is its highest sequence. This file writes
// packs and expands them for readers. For example, a pack with key 12 that holds 10 and 12 on one subject has one subject
// row for it, with the key 12 and the value {2, 0}.

// putPack stores a pack under key, its highest sequence. For each subject in the pack it adds one subject row, whose value
// has one byte per message: the distance of its sequence below key.
func (b *Batch) putPack(stream record.StreamID, key uint64, row []byte) error {
	row, err := pack.Resolve(key, row, b.payloadOf)
	if err != nil {
		return fmt.Errorf("pack %d of stream %d: %w", key, stream, err)
	}
	lists := make(map[string][]byte)
	err = pack.Each(key, row, func(r pack.Record) bool {
		lists[r.Subject] = append(lists[r.Subject], byte(key-r.Seq))
		return true
	})
	if err != nil {
		return fmt.Errorf("pack %d of stream %d: %w", key, stream, err)
	}
	b.rewrites = b.rewrites || pack.IsRest(row)
	at := len(b.arena)
	b.arena = messageKey(b.arena, stream, key)
	b.addPut(at, len(b.arena), row)
	for subject, list := range lists {
		at = len(b.arena)
		b.arena = subjectKey(b.arena, stream, subject, key)
		b.addPut(at, len(b.arena), list)
	}
	return nil
}

// ScanRows calls f for the message rows of a stream with keys from first to last, until it returns false. Unlike Scan, it
// passes a pack as it is stored. The bytes are valid during the call only.
func (s *Store) ScanRows(stream record.StreamID, first, last uint64, f func(key uint64, row []byte) bool) error {
	lower, upper := messageKey(nil, stream, first), append(messageKey(nil, stream, last), 0)
	return s.scan(lower, upper, func(it *pebble.Iterator) (bool, error) {
		return f(trailingUint64(it.Key()), it.Value()), nil
	})
}

// maxPackKey returns the highest key of a pack that can hold seq. The max guards against overflow.
func maxPackKey(seq uint64) uint64 { return max(seq, seq+pack.MaxRecords-1) }

// An unpacker expands packs into their messages for one read, and skips the sequences below from. A pack is deleted only
// with its last record, so the unpacker also skips those below the stream's first sequence.
type unpacker struct {
	store   *Store
	stream  record.StreamID
	from    uint64
	bounded bool // from is at least the stream's first sequence
}

// raiseLowerBound raises from to the stream's first sequence. Only the first call reads the store.
func (u *unpacker) raiseLowerBound() (err error) {
	if u.bounded {
		return nil
	}
	u.bounded = true
	key := streamKey(nil, u.stream, partState)
	raise := func(v []byte) error {
		state, err := record.ParseStreamState(v)
		u.from = max(u.from, state.FirstSeq)
		return err
	}
	if m := u.store.meter; m != nil { // bypass the meter, which must not stop a read in the middle of a row
		_, err = m.handle.getFrom(m.reader, key, raise)
	} else {
		_, err = u.store.get(key, raise)
	}
	return err
}

// eachRecord calls f for the records of a pack, and reports whether f wants more.
func (u *unpacker) eachRecord(key, row []byte, f func(pack.Record) bool) (more bool, err error) {
	if err := u.raiseLowerBound(); err != nil {
		return false, err
	}
	more = true
	err = pack.Each(trailingUint64(key), row, func(r pack.Record) bool {
		if r.Seq >= u.from {
			more = f(r)
			u.chargeRow(key)
		}
		return more
	})
	return more, err
}

// eachMessage is eachRecord with each record rendered as a serialized message, which is valid during the call only.
func (u *unpacker) eachMessage(key, row []byte, f func(seq uint64, serialized []byte) bool) (more bool, err error) {
	var b []byte
	var failed error
	more, err = u.eachRecord(key, row, func(r pack.Record) bool {
		b, failed = r.AppendMessage(b[:0])
		return failed == nil && f(r.Seq, b)
	})
	if failed != nil {
		return false, failed
	}
	return more, err
}

// eachListedSeq calls f for the sequences of a subject row, and reports whether f wants more. An empty list means that the
// row belongs to an ordinary message.
func (u *unpacker) eachListedSeq(key, list []byte, f func(seq uint64) bool) (more bool, err error) {
	if len(list) == 0 {
		seq := trailingUint64(key)
		return seq < u.from || f(seq), nil
	}
	if err := u.raiseLowerBound(); err != nil {
		return false, err
	}
	for _, below := range list {
		seq := trailingUint64(key) - uint64(below)
		if seq < u.from {
			continue
		}
		u.chargeRow(key)
		if !f(seq) {
			return false, nil
		}
	}
	return true, nil
}

// chargeRow counts one message of a pack as a row, if the read is metered.
func (u *unpacker) chargeRow(key []byte) {
	if u.store.meter != nil {
		u.store.meter.charge(1, key)
	}
}

// packedMessage is Message for a sequence that has no row of its own.
func (s *Store) packedMessage(stream record.StreamID, seq uint64) (m record.Message, ok bool, err error) {
	u := unpacker{store: s, stream: stream, from: seq}
	lower, upper := messageKey(nil, stream, seq), append(messageKey(nil, stream, maxPackKey(seq)), 0)
	err = s.scan(lower, upper, func(it *pebble.Iterator) (_ bool, err error) {
		if !pack.Is(it.Value()) {
			return false, nil
		}
		var found pack.Record
		_, err = u.eachRecord(it.Key(), it.Value(), func(r pack.Record) bool {
			found, ok = r, r.Seq == seq
			return false
		})
		if err != nil || !ok {
			return false, err
		}
		b, err := found.AppendMessage(nil)
		if err == nil {
			m, err = record.ParseMessage(seq, b)
		}
		return false, err
	})
	return m, ok, err
}
