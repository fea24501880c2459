package writeback

import "slices"

const (
	// The inline array of a row has a multiple of classBytes, up to classes times that.
	classBytes = 32
	classes    = 4
	// The spare rows of a cache take at most one part in spareShare of its memory.
	spareShare = 16
)

// newRow returns a row with space for size bytes of data. Small data follows the struct in memory, which saves an
// allocation, and a miss of the processor's cache in each lookup.
func newRow(size int) *row {
	switch classOf(size) {
	case 0:
		return newInlineRow(func(b *[classBytes]byte) []byte { return b[:0] })
	case 1:
		return newInlineRow(func(b *[2 * classBytes]byte) []byte { return b[:0] })
	case 2:
		return newInlineRow(func(b *[3 * classBytes]byte) []byte { return b[:0] })
	case classes - 1:
		return newInlineRow(func(b *[classes * classBytes]byte) []byte { return b[:0] })
	}
	return &row{data: slices.Grow([]byte(nil), size)}
}

func classOf(size int) int { return (size - 1) / classBytes }

func newInlineRow[Array any](slice func(*Array) []byte) *row {
	both := new(struct {
		row   row
		array Array
	})
	both.row.data = slice(&both.array)
	both.row.inline = uint8(cap(both.row.data))
	return &both.row
}

// spareRows holds the inline rows that have left the table, by class. A row is reused only after the next Flush, because its
// key may still be the argument of a call.
type spareRows struct {
	dropped, free [classes][]*row
	bytes         int
}

// keep stores a row that has left the table, and reports whether it has. limit bounds the bytes of all spare rows.
func (s *spareRows) keep(r *row, limit int) bool {
	if !r.isInline() || s.bytes+r.size() > limit {
		return false
	}
	class := classOf(cap(r.data))
	s.dropped[class] = append(s.dropped[class], r)
	s.bytes += r.size()
	return true
}

// release lets take return the rows that were dropped so far.
func (s *spareRows) release() {
	for class, rows := range &s.dropped {
		s.free[class] = append(s.free[class], rows...)
		s.dropped[class] = slices.Delete(rows, 0, len(rows))
	}
}

// take returns an empty row with space for size bytes of data, or nil.
func (s *spareRows) take(size int) *row {
	class := classOf(size)
	if class >= classes || len(s.free[class]) == 0 {
		return nil
	}
	last := len(s.free[class]) - 1
	r := s.free[class][last]
	s.free[class] = slices.Delete(s.free[class], last, last+1)
	s.bytes -= r.size()
	*r = row{data: r.data[:0], inline: r.inline}
	return r
}
