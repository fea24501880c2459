package command

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// TimerChange is the body of a Timers command. Its parts apply in the order of the fields.
type TimerChange struct {
	Stream record.StreamID
	// Clear deletes every timer of the stream.
	Clear         bool
	Puts, Deletes []record.Timer
}

const timerSize = 8 + 8 + 1

// Timers appends a change of a stream's timers.
func (b *Builder) Timers(c *TimerChange) {
	b.begin(Timers)
	flags := byte(0)
	if c.Clear {
		flags = 1
	}
	b.buf = binary.BigEndian.AppendUint32(b.buf, uint32(c.Stream))
	b.buf = append(b.buf, flags)
	for _, timers := range [...][]record.Timer{c.Puts, c.Deletes} {
		b.buf = binary.BigEndian.AppendUint32(b.buf, uint32(len(timers)))
		for _, t := range timers {
			b.buf = binary.BigEndian.AppendUint64(b.buf, uint64(t.At))
			b.buf = binary.BigEndian.AppendUint64(b.buf, t.Seq)
			b.buf = append(b.buf, t.Kind)
		}
	}
	b.end()
}

// ParseTimers reads the body of a Timers command.
func ParseTimers(body []byte) (TimerChange, error) {
	c := cursor{b: body}
	stream := record.StreamID(c.u32())
	flags := c.u8()
	if flags > 1 {
		return TimerChange{}, fmt.Errorf("%w: timers with flags %#x", record.ErrFormat, flags)
	}
	change := TimerChange{Stream: stream, Clear: flags == 1, Puts: c.timers(), Deletes: c.timers()}
	return change, c.end()
}

func (c *cursor) timers() (out []record.Timer) {
	for range c.length(timerSize) {
		out = append(out, record.Timer{At: int64(c.u64()), Seq: c.u64(), Kind: c.u8()})
	}
	return out
}
