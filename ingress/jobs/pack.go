package jobs

import (
	"encoding/binary"
	"math"

	"github.com/holdfast-mq/holdfast/storage/codec"
)

const (
	// packSpan is how many consecutive sequences share a pack.
	packSpan = 64
	// packedLen is the size of a job in a pack: the offset of its sequence, and its time.
	packedLen = 1 + 8
)

// packedList holds new jobs of a lane that were ready when they were stored. Their times rise with their sequences, so one
// row, called a pack, can hold the lane's jobs among packSpan consecutive sequences, in order. The list has no gaps.
type packedList struct {
	list
	lastSeq uint64 // the highest sequence that was added since the list was empty
}

func (l *packedList) key(b []byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, l.prefix...), seq/packSpan)
}

// appendTo adds nothing for an empty list.
func (l *packedList) appendTo(b []byte) []byte {
	if l.count == 0 {
		return b
	}
	return codec.AppendUvarints(b, l.count, uint64(l.head.at), l.head.id, l.lastSeq-l.head.id)
}

// packedList reads the rest of a lane row.
func (d *decoder) packedList(l *packedList) {
	if len(d.Rest) > 0 {
		l.count, l.head = d.Uvarint(), d.pos()
		l.lastSeq = l.head.id + d.Uvarint()
	}
}

// packedAt returns the position of the first job in pack, which may be the remainder of a row. number is the pack's number,
// which is any of its sequences divided by packSpan.
func packedAt(number uint64, pack []byte) pos {
	return pos{int64(binary.BigEndian.Uint64(pack[1:])), number*packSpan + uint64(pack[0])}
}

func (rs *rowStore) validPack(pack []byte) bool {
	if len(pack) == 0 || len(pack)%packedLen != 0 {
		rs.reportCorrupt("pack")
		return false
	}
	return true
}

// accepts reports whether a job belongs at the end of the list.
func (l *packedList) accepts(e *entry) bool {
	return !e.resumed && !e.delayed && (l.count == 0 || e.seq > l.lastSeq)
}

// addToPack adds a job to the end of a packed list that accepts it.
func (rs *rowStore) addToPack(l *packedList, e *entry) {
	key, pack := l.key(rs.keyBuf[:0], e.seq), rs.packBuf[:0]
	if l.count == 0 {
		l.head = e.pos()
	} else if l.lastSeq/packSpan == e.seq/packSpan {
		earlier, _ := rs.get(key)
		pack = append(pack, earlier...)
	}
	rs.packBuf = binary.BigEndian.AppendUint64(append(pack, byte(e.seq%packSpan)), uint64(e.at))
	rs.put(key, rs.packBuf)
	l.count++
	l.lastSeq = e.seq
}

// findPacked returns the pack that has a job, and the job's offset in it. The pack is nil if there is none.
func (rs *rowStore) findPacked(l *packedList, seq uint64) (pack []byte, offset int) {
	pack, ok := rs.get(l.key(rs.keyBuf[:0], seq))
	if ok && rs.validPack(pack) {
		for ; offset < len(pack); offset += packedLen {
			if pack[offset] == byte(seq%packSpan) {
				return pack, offset
			}
		}
	}
	return nil, 0
}

// removeFromPack removes a job from a packed list, and reports whether it was there.
func (rs *rowStore) removeFromPack(l *packedList, e *entry) bool {
	if e.resumed || e.delayed || l.count == 0 || e.seq < l.head.id || e.seq > l.lastSeq {
		return false
	}
	if l.count == 1 && e.seq == l.head.id { // the usual case while workers keep up, and it needs no read
		rs.delete(l.key(rs.keyBuf[:0], e.seq))
		l.clear()
		return true
	}
	pack, offset := rs.findPacked(l, e.seq)
	if pack == nil {
		if e.seq == l.head.id {
			rs.reportCorrupt("pack")
		}
		return false
	}
	rs.packBuf = append(append(rs.packBuf[:0], pack[:offset]...), pack[offset+packedLen:]...)
	if key := l.key(rs.keyBuf[:0], e.seq); len(rs.packBuf) > 0 {
		rs.put(key, rs.packBuf)
	} else {
		rs.delete(key)
	}
	l.count--
	switch {
	case e.seq != l.head.id: // the head stays
	case len(rs.packBuf) > 0:
		l.head = packedAt(e.seq/packSpan, rs.packBuf)
	default:
		rs.seekPack(l, e.seq+packSpan)
	}
	return true
}

// seekPack moves the head to the first job of the next pack, starting at the pack for the sequence from. The index is
// corrupt if there is none.
func (rs *rowStore) seekPack(l *packedList, from uint64) {
	key, pack, _ := rs.seek(l.key(rs.keyBuf[:0], from), l.key(rs.endBuf[:0], math.MaxUint64))
	if rs.validPack(pack) {
		l.head = packedAt(lastNumber(key), pack)
	} else {
		l.clear()
	}
}

// isPack reports whether the key of an entry row is that of a pack.
func isPack(key []byte) bool { return len(key) == lanePrefixLen+8 }

// nextPacked returns the position that follows a job in a packed list.
func (rs *rowStore) nextPacked(l *packedList, seq uint64) (pos, bool) {
	if pack, offset := rs.findPacked(l, seq); offset+packedLen < len(pack) {
		return packedAt(seq/packSpan, pack[offset+packedLen:]), true
	}
	key, pack, _ := rs.seek(l.key(rs.keyBuf[:0], seq+packSpan), l.key(rs.endBuf[:0], math.MaxUint64))
	if !rs.validPack(pack) {
		return pos{}, false
	}
	return packedAt(lastNumber(key), pack), true
}
