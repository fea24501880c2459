package pack

import (
	"encoding/binary"
	"math"

	"github.com/holdfast-mq/holdfast/storage/codec"
)

// MaxRecords bounds the sequences that a pack spans.
const MaxRecords = 256

// A pack starts like a serialized message without a subject. Its header length is a mark: a value that no message has.
const (
	headerLengthAt = 10
	fixedSize      = headerLengthAt + 4

	markNew    = math.MaxUint32
	markRest   = math.MaxUint32 - 1
	markLinked = math.MaxUint32 - 2
)

func readMark(row []byte) uint32 {
	if len(row) < fixedSize {
		return 0
	}
	return binary.BigEndian.Uint32(row[headerLengthAt:])
}

// Is reports whether the value of a message row is a pack.
func Is(row []byte) bool { return readMark(row) >= markLinked }

// IsRest reports whether the value of a message row was made by AppendRest.
func IsRest(row []byte) bool { return readMark(row) == markRest }

// Append appends a new pack of 1 to MaxRecords records with consecutive sequences. Its key is the last sequence.
func Append(dst []byte, records []Record) []byte {
	return appendPack(dst, markNew, records[len(records)-1].Seq, records)
}

// AppendRest appends the remainder of a pack: it replaces the pack with this key, and holds the records that are kept.
func AppendRest(dst []byte, key uint64, records []Record) []byte {
	return appendPack(dst, markRest, key, records)
}

func appendPack(dst []byte, mark uint32, key uint64, records []Record) []byte {
	at := records[0].Time
	dst = binary.BigEndian.AppendUint64(dst, uint64(at))
	dst = binary.BigEndian.AppendUint32(append(dst, 0, 0), mark)
	subjects, templates := stringTable{}, stringTable{}
	for i := range records {
		r := &records[i]
		dst = binary.AppendVarint(append(dst, byte(key-r.Seq)), r.Time-at)
		dst = appendShared(appendShared(dst, subjects, r.Subject), templates, r.Template)
		dst = binary.AppendUvarint(dst, uint64(r.Size))
		if mark == markLinked {
			dst = appendLinkedValues(dst, r)
		} else {
			dst = codec.AppendField(dst, r.Values)
		}
		at = r.Time
	}
	return dst
}

// A stringTable numbers the strings that a pack already contains.
type stringTable map[string]uint64

// appendShared appends the number of a string, and at its first use the string itself.
func appendShared[T string | []byte](dst []byte, t stringTable, s T) []byte {
	if n, ok := t[string(s)]; ok {
		return binary.AppendUvarint(dst, n)
	}
	n := uint64(len(t))
	t[string(s)] = n
	return codec.AppendField(binary.AppendUvarint(dst, n), s)
}

// readShared is the inverse of appendShared. known are the strings read so far, and all is known with any new string added.
func readShared[T string | []byte](r *reader, known []T) (s T, all []T) {
	switch n := r.Uvarint(); {
	case n < uint64(len(known)):
		return known[n], known
	case n > uint64(len(known)):
		r.Fail()
	}
	s = T(r.Field())
	return s, append(known, s)
}

// Each calls f for the records of the pack with this key, in order, until f returns false. Their templates and values
// alias row. Errors wrap record.ErrFormat.
func Each(key uint64, row []byte, f func(Record) bool) error {
	return eachWithHead(key, row, func(r Record, _ []byte) bool { return f(r) })
}

// eachWithHead is Each, and also passes the encoded fields that precede each record's values.
func eachWithHead(key uint64, row []byte, f func(r Record, head []byte) bool) error {
	if !Is(row) || len(row) == fixedSize {
		return (&reader{Failed: true}).err()
	}
	r := reader{Rest: row[fixedSize:]}
	rec := Record{Time: int64(binary.BigEndian.Uint64(row))}
	var subjects []string
	var templates [][]byte
	for len(r.Rest) > 0 {
		start := r.Rest
		distance := r.BigEndian(1)
		if distance >= key || key-distance <= rec.Seq {
			r.Fail()
		}
		rec.Seq = key - distance
		rec.Time += r.Varint()
		rec.Subject, subjects = readShared(&r, subjects)
		rec.Template, templates = readShared(&r, templates)
		rec.Size = int(r.Uvarint())
		head := start[:len(start)-len(r.Rest)]
		rec.Values = r.Field()
		if readMark(row) == markLinked {
			rec.link = r.readLink(rec.Values)
		}
		if r.Failed || !f(rec, head) {
			break
		}
	}
	return r.err()
}
