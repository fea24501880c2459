package jobs

import (
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// minHintedRows is how many adjacent rows must have been deleted for Store.Emptied to be called. One range is then cheaper
// for the store than their tombstones.
const minHintedRows = 64

// hintPassed calls Store.Emptied for the range before the head of a list, if many rows were removed from its front.
func (rs *rowStore) hintPassed(l *list) {
	if l.removedHeads >= minHintedRows {
		end := l.head
		if l.count == 0 {
			end = pos{math.MaxInt64, math.MaxUint64}
		}
		rs.store.Emptied(l.prefix, l.key(rs.keyBuf[:0], end))
	}
	l.removedHeads = 0
}

// hintEnded calls Store.Emptied for each long run of consecutive leases that ended since the last Flush.
func (lt *leaseTable) hintEnded() {
	slices.Sort(lt.ended)
	for left := lt.ended; len(left) >= minHintedRows; {
		n := 1
		for n < len(left) && left[n] == left[0]+uint64(n) {
			n++
		}
		if n >= minHintedRows {
			from := append(lt.rows.endBuf[:0], lt.rows.numberKey(rowkind.Lease, left[0])...)
			lt.rows.store.Emptied(from, lt.rows.numberKey(rowkind.Lease, left[n-1]+1))
		}
		left = left[n:]
	}
	lt.ended = lt.ended[:0]
}
