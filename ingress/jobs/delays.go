package jobs

import (
	"time"

	"github.com/holdfast-mq/holdfast/storage/codec"
)

// delayCounts counts the entries in lanes that are not due yet. It only serves reports: no delivery depends on it.
//
// A bucket is a row with the number of delayed entries that fall due in one second. Once that second has passed, ProcessDue
// subtracts the whole bucket, so it never has to visit the entries.
type delayCounts struct {
	policy *policy
	rows   *rowStore

	jobs         uint64 // the sum of all buckets
	buckets      list
	countedUntil int64 // the entries of the buckets up to this time count as ready
	recent       recentSeconds
}

// bucketOf returns the bucket for an entry, and whether the entry counts as delayed. A bucket's time is the end of its
// second.
func (dc *delayCounts) bucketOf(e *entry) (pos, bool) {
	const second = int64(time.Second)
	end := (min(e.at, Never-2*second) + second - 1) / second * second
	return pos{at: end}, e.delayed && end > dc.countedUntil
}

func (dc *delayCounts) bucketSize(p pos) uint64 {
	value, ok := dc.rows.getFromList(&dc.buckets, p)
	if !ok {
		return 0
	}
	d := decoder{Rest: value}
	n := d.Uvarint()
	dc.rows.checkDecoded(&d, "bucket")
	return n
}

func (dc *delayCounts) putBucket(p pos, size uint64) {
	dc.rows.put(dc.buckets.key(dc.rows.keyBuf[:0], p), codec.AppendUvarints(dc.rows.valueBuf[:0], size))
}

// With more than manyBuckets buckets, a bucket that is more than farAhead in the future is unlikely to be cached.
const (
	manyBuckets = 8192
	farAhead    = int64(time.Hour)
)

// recentSeconds is a small hash table of the times of recently used buckets.
type recentSeconds [17]int64

// remember stores a time, and reports whether it was absent.
func (r *recentSeconds) remember(at int64) bool {
	slot := &r[at%int64(len(r))]
	was := *slot
	*slot = at
	return was != at
}

// addEntry counts a delayed entry in the bucket of its second. If reading that bucket would probably miss the caches, the
// entry gets a bucket of its own instead, whose ID is the job's sequence.
func (dc *delayCounts) addEntry(e *entry) {
	p, ok := dc.bucketOf(e)
	if !ok {
		return
	}
	dc.jobs++
	cold := dc.buckets.count >= manyBuckets && p.at-dc.policy.clock > farAhead && p.at < WaitingDueTime
	if cold && dc.recent.remember(p.at) {
		p.id = e.seq
		dc.rows.putThrough(dc.buckets.key(dc.rows.keyBuf[:0], p), codec.AppendUvarints(dc.rows.valueBuf[:0], 1))
		dc.buckets.noteInserted(p, dc.policy.clock)
		return
	}
	old := dc.bucketSize(p)
	dc.putBucket(p, old+1)
	if old == 0 {
		dc.buckets.noteInserted(p, dc.policy.clock)
	}
}

// removeEntry reverses addEntry, unless the entry already counts as ready.
func (dc *delayCounts) removeEntry(e *entry) {
	p, ok := dc.bucketOf(e)
	if !ok {
		return
	}
	if own := (pos{p.at, e.seq}); p.at < WaitingDueTime && dc.bucketSize(own) > 0 {
		p = own
	}
	switch old := dc.bucketSize(p); {
	case old == 0 && p.at <= dc.policy.clock: // removeDueBuckets has removed this bucket, but not all of its second
		return
	case old == 0:
		dc.rows.reportCorrupt("bucket")
	case old == 1:
		dc.rows.removeFromList(&dc.buckets, p)
	default:
		dc.putBucket(p, old-1)
	}
	dc.jobs--
}

// removeDueBuckets deletes up to MaxStep buckets whose time has passed. Their jobs then count as ready.
func (dc *delayCounts) removeDueBuckets() {
	for n := 0; n < MaxStep && dc.buckets.firstDue() <= dc.policy.clock; n++ {
		dc.jobs -= dc.bucketSize(dc.buckets.head)
		dc.rows.removeFromList(&dc.buckets, dc.buckets.head)
		dc.rows.dirty = true
	}
}

func (dc *delayCounts) clear() {
	dc.jobs = 0
	dc.buckets.clear()
}
