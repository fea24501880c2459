package plan

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A generation is a set of message IDs that are removed together.
type generation struct {
	number         uint64 // sequence of its first message
	ids            uint64
	oldest, newest int64 // times of its messages
}

// idIndex is the row that lists the generations of a stream. docs/contributing/formats.md gives its encoding.
type idIndex struct {
	list    []generation // oldest first
	closed  bool         // the last one takes no more IDs
	lastSeq uint64       // of the last message that had an ID; 0 if the stream has no such row
	lastID  string
}

// countIDs returns the number of IDs in all generations.
func (x *idIndex) countIDs() (ids uint64) {
	for _, gen := range x.list {
		ids += gen.ids
	}
	return ids
}

// needsGeneration reports whether the next ID starts a generation.
func (x *idIndex) needsGeneration(least uint64) bool {
	if len(x.list) == 0 || x.closed {
		return true
	}
	ids := x.list[len(x.list)-1].ids
	return ids >= max(least, (x.countIDs()-ids)/generationShare)
}

func (x *idIndex) encode() (dst []byte) {
	closed := uint64(0)
	if x.closed {
		closed = 1
	}
	for _, n := range [...]uint64{x.lastSeq, closed, uint64(len(x.list))} {
		dst = binary.AppendUvarint(dst, n)
	}
	for _, gen := range x.list {
		for _, n := range [...]uint64{gen.number, gen.ids, uint64(gen.oldest), uint64(gen.newest)} {
			dst = binary.AppendUvarint(dst, n)
		}
	}
	return append(dst, x.lastID...)
}

func parseIDIndex(row []byte) (idIndex, error) {
	r := codec.Reader{Rest: row}
	lastSeq := r.Uvarint()
	closed := r.UpTo(1)
	count := r.Uvarint()
	x := idIndex{lastSeq: lastSeq, closed: closed == 1}
	for ; count > 0 && !r.Failed; count-- {
		g := generation{number: r.Uvarint(), ids: r.Uvarint(), oldest: int64(r.Uvarint()), newest: int64(r.Uvarint())}
		x.list = append(x.list, g)
	}
	if r.Failed {
		return idIndex{}, fmt.Errorf("%w: corrupt list of message ID generations", record.ErrFormat)
	}
	x.lastID = string(r.Rest)
	return x, nil
}
