package labelindex

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// readAhead is how many rows of one tag a Cursor reads at once.
const readAhead = 128

// A Cursor finds the messages that have all the labels of a selection, in order. It reads ahead, so it may return a
// message that has been removed since an earlier call.
type Cursor struct{ lists []list }

// A list is the part of one tag's rows that has been read.
type list struct {
	tag []byte
	// seqs has all the tag's sequences from first to just below end.
	seqs       []uint64
	first, end uint64
}

// Select returns the Cursor for some labels in a tenant, or in all tenants for the zero Name.
func Select(labels jsapi.Labels, tenant jobs.Name) *Cursor {
	c := new(Cursor)
	for tag := range slices.Chunk(appendTags(nil, labels, tenant), tagSize) {
		c.lists = append(c.lists, list{tag: tag})
	}
	return c
}

// Next looks for the first message at or above from, with a bounded amount of work. It returns its sequence, or 0 if it has
// not found one yet, and the position from which to continue, which is 0 at the end.
func (c *Cursor) Next(rows Rows, from uint64) (seq, next uint64) {
	agree := true
	for i := range c.lists {
		lowest, exists := c.lists[i].lowest(rows, from)
		if lowest == math.MaxUint64 {
			return 0, 0
		}
		agree = agree && exists && (i == 0 || lowest == from)
		from = lowest
	}
	if !agree {
		return 0, from
	}
	return from, from + 1
}

// lowest returns the first sequence at or above from that the tag may have, and whether it has it. It returns
// math.MaxUint64 at the end. It does not remember having reached the end, because further messages may be stored.
func (l *list) lowest(rows Rows, from uint64) (seq uint64, exists bool) {
	i, _ := slices.BinarySearch(l.seqs, from)
	if from < l.first || i == len(l.seqs) {
		l.read(rows, from)
		i = 0
	}
	if len(l.seqs) == 0 {
		return l.end, false
	}
	return l.seqs[i], true
}

func (l *list) read(rows Rows, from uint64) {
	const prefix = 1 + tagSize
	l.seqs, l.first = l.seqs[:0], from
	end := rows.Scan(keyOf(l.tag, from), keyOf(l.tag, math.MaxUint64), readAhead, func(key, _ []byte) {
		l.seqs = append(l.seqs, binary.BigEndian.Uint64(key[prefix:]))
	})
	l.end = binary.BigEndian.Uint64(end[prefix:]) // after many deleted rows, the scan stops at the key of one
}
