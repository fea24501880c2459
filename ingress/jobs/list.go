package jobs

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/storage/codec"
)

// pos is a position in a list: a time, which is never negative, and an ID that orders the rows with the same time.
type pos struct {
	at int64
	id uint64
}

const posLen = 16

func (p pos) before(q pos) bool { return p.at < q.at || (p.at == q.at && p.id < q.id) }

func (p pos) compare(q pos) int { return cmp.Or(cmp.Compare(p.at, q.at), cmp.Compare(p.id, q.id)) }

func (p pos) next() pos { return pos{p.at, p.id + 1} }

// gap is a range of a list that has no rows, from inclusive and to exclusive.
type gap struct{ from, to pos }

// usefulness estimates how often seeks would cross the gap. A gap that is wide and begins soon is crossed whenever the rows
// before it run out.
func (g gap) usefulness(now int64) float64 {
	return float64(g.to.at-max(g.from.at, now)) / float64(max(g.from.at-now, 0)+int64(time.Second))
}

const maxGaps = 3

// list is a sorted set of rows with a common key prefix. Its fields are stored in a lane row or in the state row.
//
// A seek across deleted rows is slow, so the list remembers its first position, the head, and seeks only from there. If a
// row is inserted before the head, the range between the two is known to be empty. The list keeps such ranges as gaps,
// which later seeks skip.
type list struct {
	prefix       []byte
	count        uint64
	head         pos
	gaps         []gap // sorted, and all after the head
	removedHeads int   // how often the first row was removed since the last Flush; not stored
}

func (l *list) key(b []byte, p pos) []byte {
	b = binary.BigEndian.AppendUint64(append(b, l.prefix...), uint64(p.at))
	return binary.BigEndian.AppendUint64(b, p.id)
}

// firstDue returns the time of the first row, or Never.
func (l *list) firstDue() int64 {
	if l.count == 0 {
		return Never
	}
	return l.head.at
}

func (l *list) appendTo(b []byte) []byte {
	b = codec.AppendUvarints(b, l.count)
	if l.count == 0 {
		return b
	}
	b = codec.AppendUvarints(b, uint64(l.head.at), l.head.id, uint64(len(l.gaps)))
	for _, g := range l.gaps {
		b = codec.AppendUvarints(b, uint64(g.from.at), g.from.id, uint64(g.to.at), g.to.id)
	}
	return b
}

func (d *decoder) pos() pos { return pos{d.time(), d.Uvarint()} }

func (d *decoder) list(l *list) {
	l.count = d.Uvarint()
	if l.count == 0 {
		return
	}
	l.head = d.pos()
	for range d.UpTo(maxGaps) {
		l.gaps = append(l.gaps, gap{d.pos(), d.pos()})
	}
}

// clear empties the list in memory. It deletes no rows.
func (l *list) clear() {
	l.count = 0
	l.head = pos{}
	l.gaps = nil
}

// insertInList adds a row at a position that is free.
func (rs *rowStore) insertInList(l *list, p pos, value []byte, now int64) {
	rs.put(l.key(rs.keyBuf[:0], p), value)
	l.noteInserted(p, now)
}

// insertInPast is insertInList for a position that may lie before many deleted rows. The list keeps its gaps in the past
// too, and also the one behind its last row.
func (rs *rowStore) insertInPast(l *list, p pos, value []byte) {
	rs.insertInList(l, p, value, 0)
	if l.count == 1 {
		l.gaps = []gap{{p.next(), pos{at: Never}}}
	}
}

// noteInserted updates the count, the head and the gaps for a row that was added. A row inside a gap splits the gap.
func (l *list) noteInserted(p pos, now int64) {
	l.count++
	switch {
	case l.count == 1:
		l.head = p
	case p.before(l.head):
		l.gaps = slices.Insert(l.gaps, 0, gap{p.next(), l.head})
		l.head = p
		l.pruneGaps(now)
	default:
		for i, g := range l.gaps {
			if !p.before(g.from) && p.before(g.to) {
				l.gaps[i].from = p.next()
				l.gaps = slices.Insert(l.gaps, i, gap{g.from, p})
				l.pruneGaps(now)
				break
			}
		}
	}
}

// pruneGaps drops the gaps that are empty or in the past, and then the least useful gap if more than maxGaps remain.
func (l *list) pruneGaps(now int64) {
	l.gaps = slices.DeleteFunc(l.gaps, func(g gap) bool { return g.to.at <= now || !g.from.before(g.to) })
	if len(l.gaps) <= maxGaps {
		return
	}
	least := 0
	for i, g := range l.gaps {
		if g.usefulness(now) < l.gaps[least].usefulness(now) {
			least = i
		}
	}
	l.gaps = slices.Delete(l.gaps, least, least+1)
}

// removeFromList deletes a row that exists.
func (rs *rowStore) removeFromList(l *list, p pos) {
	rs.delete(l.key(rs.keyBuf[:0], p))
	if p == l.head {
		l.removedHeads++
	}
	if l.count <= 1 {
		l.clear()
		return
	}
	l.count--
	if p != l.head {
		return
	}
	head, ok := rs.nextInList(l, p)
	if !ok {
		l.clear()
		return
	}
	l.head = head
	l.gaps = slices.DeleteFunc(l.gaps, func(g gap) bool { return g.from.before(head) })
}

// nextInList returns the position of the row that follows p. The index is corrupt if there is none.
func (rs *rowStore) nextInList(l *list, p pos) (pos, bool) {
	from := p.next()
	for _, g := range l.gaps {
		if from.before(g.from) {
			if found, ok := rs.seekInList(l, from, g.from); ok {
				return found, true
			}
		}
		if from.before(g.to) {
			from = g.to
		}
	}
	found, ok := rs.seekInList(l, from, pos{math.MaxInt64, math.MaxUint64})
	if !ok {
		rs.reportCorrupt("list")
	}
	return found, ok
}

func (rs *rowStore) seekInList(l *list, from, to pos) (pos, bool) {
	key, _, ok := rs.seek(l.key(rs.keyBuf[:0], from), l.key(rs.endBuf[:0], to))
	if !ok || len(key) != len(l.prefix)+posLen {
		return pos{}, false
	}
	return posOfKey(key), true
}

// posOfKey returns the position at the end of the key of a list's row.
func posOfKey(key []byte) pos {
	key = key[len(key)-posLen:]
	return pos{int64(binary.BigEndian.Uint64(key)), binary.BigEndian.Uint64(key[8:])}
}

func (rs *rowStore) getFromList(l *list, p pos) ([]byte, bool) {
	return rs.get(l.key(rs.keyBuf[:0], p))
}
