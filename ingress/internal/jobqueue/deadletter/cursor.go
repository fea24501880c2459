package deadletter

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// options control how a redrive treats each letter. They are the request's fields of the same names.
type options struct {
	restart, force bool
	forget         []string
}

// cursor holds the parameters and the progress of a redrive. Purged counts the letters that were moved.
type cursor struct {
	plan.PurgeCursor
	options
	letterStreamID uint64
	limit          uint64
	skipped        uint64

	// The sequences of the first and the last new job. They are not stored, so they stay 0 if an earlier leader has
	// moved letters.
	firstJob, lastJob uint64
	causes            skipCounts // of the letters that this leader has skipped
}

// countMoved counts a letter that became the job seq.
func (c *cursor) countMoved(seq uint64) {
	c.Purged++
	if c.Purged == 1 {
		c.firstJob = seq
	}
	if c.firstJob != 0 {
		c.lastJob = seq
	}
}

func (c *cursor) finished() bool {
	atLimit := c.limit > 0 && c.Purged >= c.limit
	return c.From > c.UpTo || atLimit
}

// These share one stored number with the ID of the dead-letter stream, which has 32 bits.
const (
	flagRestart = 1 << 32
	flagForce   = 1 << 33
	forgetShift = 34 // of the number of steps to forget
)

// encode returns the value of the sweep row: the stream ID with the flags, the limit and the number skipped as
// uvarints, then the names of the steps to forget, and a plan.PurgeCursor.
func (c *cursor) encode() []byte {
	var b []byte
	source := c.letterStreamID | uint64(len(c.forget))<<forgetShift
	if c.force {
		source |= flagForce
	}
	if c.restart {
		source |= flagRestart
	}
	for _, n := range []uint64{source, c.limit, c.skipped} {
		b = binary.AppendUvarint(b, n)
	}
	for _, name := range c.forget {
		b = append(binary.AppendUvarint(b, uint64(len(name))), name...)
	}
	return append(b, c.Encode()...)
}

// parseCursor reverses encode. letterStreamID first receives the whole stored number, and loses its flags at the end.
func parseCursor(b []byte) (c cursor, err error) {
	for _, field := range []*uint64{&c.letterStreamID, &c.limit, &c.skipped} {
		n, size := binary.Uvarint(b)
		if size <= 0 {
			return c, fmt.Errorf("%w: redrive cursor", record.ErrFormat)
		}
		*field, b = n, b[size:]
	}
	for range c.letterStreamID >> forgetShift {
		n, size := binary.Uvarint(b)
		if size <= 0 || n > uint64(len(b)-size) {
			return c, fmt.Errorf("%w: redrive cursor", record.ErrFormat)
		}
		c.forget, b = append(c.forget, string(b[size:][:n])), b[size:][n:]
	}
	c.restart = c.letterStreamID&flagRestart != 0
	c.force = c.letterStreamID&flagForce != 0
	c.letterStreamID %= flagRestart
	c.PurgeCursor, err = plan.ParsePurgeCursor(b)
	return c, err
}
