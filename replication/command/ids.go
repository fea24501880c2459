package command

import (
	"encoding/binary"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// IDUse says which message a message ID was used for, and when.
type IDUse struct {
	ID   string // at most MaxMsgID bytes
	Seq  uint64
	Time int64
}

// IDUseSize is the encoded size of an IDUse without its ID.
const IDUseSize = 8 + 8 + 1

// IDChange is a change of the message IDs of one stream.
type IDChange struct {
	Stream record.StreamID
	// Deletes are the generations that are removed with all their IDs.
	Deletes []uint64
	// Puts are added to Generation.
	Generation uint64
	Puts       []IDUse
	// Index replaces the stream's list of generations. It is opaque to this layer.
	Index []byte
}

// MessageIDs appends a MessageIDs command.
func (b *Builder) MessageIDs(c *IDChange) {
	b.begin(MessageIDs)
	b.buf = binary.BigEndian.AppendUint32(b.buf, uint32(c.Stream))
	b.buf = binary.BigEndian.AppendUint32(b.buf, uint32(len(c.Deletes)))
	for _, generation := range c.Deletes {
		b.buf = binary.BigEndian.AppendUint64(b.buf, generation)
	}
	b.buf = binary.BigEndian.AppendUint64(b.buf, c.Generation)
	b.buf = binary.BigEndian.AppendUint32(b.buf, uint32(len(c.Puts)))
	for _, use := range c.Puts {
		b.buf = binary.BigEndian.AppendUint64(b.buf, use.Seq)
		b.buf = binary.BigEndian.AppendUint64(b.buf, uint64(use.Time))
		b.buf = append(b.buf, byte(len(use.ID)))
		b.buf = append(b.buf, use.ID...)
	}
	b.buf = binary.BigEndian.AppendUint32(b.buf, uint32(len(c.Index)))
	b.buf = append(b.buf, c.Index...)
	b.end()
}

// ParseMessageIDs reads the body of a MessageIDs command. The Index of the result aliases body.
func ParseMessageIDs(body []byte) (IDChange, error) {
	c := cursor{b: body}
	change := IDChange{Stream: record.StreamID(c.u32())}
	for range c.length(8) {
		change.Deletes = append(change.Deletes, c.u64())
	}
	change.Generation = c.u64()
	change.Puts = make([]IDUse, c.length(IDUseSize))
	for i := range change.Puts {
		change.Puts[i] = IDUse{Seq: c.u64(), Time: int64(c.u64()), ID: string(c.take(uint64(c.u8())))}
	}
	change.Index = c.take(uint64(c.u32()))
	return change, c.end()
}
