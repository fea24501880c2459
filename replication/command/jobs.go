package command

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// JobOp is the operation of a JobRow.
type JobOp uint8

// The changes of a JobRows command.
const (
	JobDelete JobOp = iota
	JobPut
	// JobDeleteRange deletes the rows from Key to before Value.
	JobDeleteRange
)

// JobRow is one change of the index of a job queue. Key and Value are opaque to this layer, and at most 65,535 bytes.
type JobRow struct {
	Op         JobOp
	Key, Value []byte
}

// JobRow appends a change to the open JobRows command of the stream, or opens one. It panics if
// the key or the value is too long, because no replica could apply the command.
func (b *Builder) JobRow(stream record.StreamID, op JobOp, key string, value []byte) {
	if max(len(key), len(value)) > math.MaxUint16 {
		panic(fmt.Sprintf("job row %.16x of stream %d has a key of %d and a value of %d bytes; the limit is %d each",
			key, stream, len(key), len(value), math.MaxUint16))
	}
	if b.start == 0 || b.open != JobRows || b.stream != stream {
		b.begin(JobRows)
		b.stream = stream
		b.buf = binary.BigEndian.AppendUint32(b.buf, uint32(stream))
	}
	b.buf = append(b.buf, byte(op))
	b.buf = binary.BigEndian.AppendUint16(b.buf, uint16(len(key)))
	b.buf = append(b.buf, key...)
	b.buf = binary.BigEndian.AppendUint16(b.buf, uint16(len(value)))
	b.buf = append(b.buf, value...)
}

// EachJobRow calls f for the changes of a JobRows command, in order. Their keys and values alias body.
func EachJobRow(body []byte, f func(record.StreamID, JobRow)) error {
	c := cursor{b: body}
	stream := record.StreamID(c.u32())
	for len(c.b) > 0 && c.err == nil {
		row := JobRow{Op: JobOp(c.u8()), Key: c.take(uint64(c.u16())), Value: c.take(uint64(c.u16()))}
		switch {
		case c.err != nil:
		case row.Op > JobDeleteRange:
			return fmt.Errorf("%w: job row with operation %d", record.ErrFormat, row.Op)
		default:
			f(stream, row)
		}
	}
	return c.end()
}
