package pack

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A link says that one value of a record is the start of a stored message's payload. A linked pack leaves such values
// empty, so that the Raft log holds each payload once. It exists only in the log: the store resolves it.
type link struct {
	seq    uint64 // of the message, or 0 for no link
	stream record.StreamID
	offset uint32 // of the value in Record.Values
	length uint32 // of the value, without its length prefix
}

// A Target is the start of a message's payload, to which a record links.
type Target struct {
	Seq    uint64
	Stream record.StreamID
	Length uint32
}

func (l link) target() Target { return Target{Seq: l.seq, Stream: l.stream, Length: l.length} }

// Linked returns the target of a record that a Writer has made, and its value. It returns false if there is no link.
func (r *Record) Linked() (target Target, value []byte, ok bool) {
	if r.link.seq == 0 {
		return Target{}, nil, false
	}
	values := reader{Rest: r.Values[r.link.offset:]}
	return r.link.target(), values.Field(), true
}

// Base64Of is Base64 for the start of a message's payload. A record can have one such value.
func (w *Writer) Base64Of(b []byte, stream record.StreamID, seq uint64) {
	w.link = link{seq: seq, stream: stream, offset: uint32(len(w.values)), length: uint32(len(b))}
	w.Base64(b)
}

// AppendLinked is Append for a Raft entry. It leaves out the values of Base64Of. No earlier entry may have deleted their
// messages.
func AppendLinked(dst []byte, records []Record) []byte {
	if !slices.ContainsFunc(records, func(r Record) bool { return r.link.seq != 0 }) {
		return Append(dst, records)
	}
	return appendPack(dst, markLinked, records[len(records)-1].Seq, records)
}

// appendLinkedValues appends a record's values, with the linked one empty, and then its link.
func appendLinkedValues(dst []byte, r *Record) []byte {
	if r.link.seq == 0 {
		return append(codec.AppendField(dst, r.Values), 0)
	}
	dst = appendReplaced(dst, r.Values, r.link.offset, nil)
	for _, n := range []uint64{r.link.seq, uint64(r.link.stream), uint64(r.link.offset), uint64(r.link.length)} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// readLink reads the link of a record that has the given values.
func (r *reader) readLink(values []byte) (l link) {
	l.seq = r.Uvarint()
	if l.seq == 0 {
		return l
	}
	l.stream = record.StreamID(r.Uvarint())
	l.offset = uint32(r.Uvarint())
	l.length = uint32(r.Uvarint())
	if int(l.offset) >= len(values) || values[l.offset] != 0 {
		r.Fail()
	}
	return l
}

// appendReplaced appends the length and bytes of a record's values, in which the one at an offset is replaced.
func appendReplaced(dst, values []byte, offset uint32, value []byte) []byte {
	rest := reader{Rest: values[offset:]}
	rest.Field()
	var prefix [binary.MaxVarintLen64]byte
	size := int(offset) + binary.PutUvarint(prefix[:], uint64(len(value))) + len(value) + len(rest.Rest)
	dst = append(binary.AppendUvarint(dst, uint64(size)), values[:offset]...)
	return append(codec.AppendField(dst, value), rest.Rest...)
}

// Resolve turns the result of AppendLinked into that of Append, and returns any other row unchanged. payloadOf returns the
// payload of a message. If that is nil, the record's value stays empty.
func Resolve(key uint64, row []byte, payloadOf func(Target) ([]byte, error)) ([]byte, error) {
	if readMark(row) != markLinked {
		return row, nil
	}
	type part struct {
		head, values, payload []byte
		link                  link
	}
	const usualRecords = 16
	parts, size := make([]part, 0, usualRecords), len(row)
	var readErr error
	err := eachWithHead(key, row, func(r Record, head []byte) bool {
		var payload []byte
		if r.link.seq != 0 {
			payload, readErr = payloadOf(r.link.target())
			payload = payload[:min(len(payload), int(r.link.length))]
		}
		parts = append(parts, part{head, r.Values, payload, r.link})
		size += len(payload)
		return readErr == nil
	})
	if err := cmp.Or(err, readErr); err != nil {
		return nil, err
	}
	whole := binary.BigEndian.AppendUint32(append(make([]byte, 0, size), row[:headerLengthAt]...), markNew)
	for _, p := range parts {
		whole = append(whole, p.head...)
		if p.link.seq == 0 {
			whole = codec.AppendField(whole, p.values)
		} else {
			whole = appendReplaced(whole, p.values, p.link.offset, p.payload)
		}
	}
	return whole, nil
}
