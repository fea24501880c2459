package history

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// A segment is this many sequences of a history, and a bucket as many of a queue.
	segmentSize, bucketSize = 1024, 1024
	// maxDrops bounds the segments whose rows one envelope deletes.
	maxDrops = 8
)

// segments finds packed records by the sequence of their job, without a row for each.
//
// An envelope writes one run, which lists the jobs of its records. When a segment is full, its runs are inverted into one
// row for each bucket that has jobs in it. A lookup reads the runs of the open segment, which are in memory, and then the
// rows of one bucket. The rows of a segment are deleted together when it has no record left, so a lookup may find a removed
// record.
type segments struct {
	planned *plan.Stream
	rows    *plan.JobRows

	loaded bool
	exists bool   // the row of kindSegments exists, and holds the next two
	oldest uint64 // no earlier segment has rows
	open   uint64 // it has no bucket rows
	runs   []run  // of the open segment, joined where possible

	// cachedRecords has the latest record of each job of the bucket that was last searched, because a list asks for neighbouring
	// jobs. It is nil if a segment has been dropped since.
	cachedRecords *[bucketSize]uint64
	cachedBucket  bucket

	// Of the forming envelope.
	unwritten []run
	shrunk    []uint64 // the segments of which it removes records
}

// A run lists the jobs of consecutive records of one queue.
type run struct {
	first, next uint64 // the sequences of the records; next is excluded
	queue       record.StreamID
	jobDeltas   []byte // the difference of each job's sequence from the one before, as varints
	lastJob     uint64
}

func (r *run) eachRecord(f func(job, recordSeq uint64)) {
	job, recordSeq := uint64(0), r.first
	for b := r.jobDeltas; len(b) > 0; recordSeq++ {
		delta, n := binary.Varint(b)
		if n <= 0 {
			return
		}
		job += uint64(delta)
		b = b[n:]
		f(job, recordSeq)
	}
}

// appendToRuns adds the record at to the last run, or to a new one.
func appendToRuns(runs []run, queue record.StreamID, job, recordSeq uint64) []run {
	if n := len(runs); n == 0 || runs[n-1].queue != queue || runs[n-1].next != recordSeq {
		runs = append(runs, run{first: recordSeq, queue: queue})
	}
	r := &runs[len(runs)-1]
	r.jobDeltas = binary.AppendVarint(r.jobDeltas, int64(job-r.lastJob))
	r.lastJob = job
	r.next = recordSeq + 1
	return runs
}

func runKey(first uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kindRun}, first) }

// A bucket is a range of a queue's sequences.
type bucket struct {
	queue  record.StreamID
	number uint64
}

func (b bucket) key(segment uint64) []byte {
	key := binary.BigEndian.AppendUint64(reference{queue: b.queue}.key(kindBucket), b.number)
	return binary.BigEndian.AppendUint64(key, segment)
}

func (x *segments) load() {
	if x.loaded {
		return
	}
	value, exists := x.rows.Get([]byte{kindSegments})
	x.loaded = true
	x.exists = exists
	if !exists {
		return
	}
	var n int
	x.oldest, n = binary.Uvarint(value)
	x.open, _ = binary.Uvarint(value[max(n, 0):])
	for _, r := range x.readRuns(x.open) {
		r.eachRecord(func(job, recordSeq uint64) { x.runs = appendToRuns(x.runs, r.queue, job, recordSeq) })
	}
}

func (x *segments) saveRange() {
	x.exists = true
	x.rows.Put([]byte{kindSegments}, binary.AppendUvarint(binary.AppendUvarint(nil, x.oldest), x.open))
}

// reset discards what is in memory.
func (x *segments) reset() { *x = segments{planned: x.planned, rows: x.rows} }

// scanRows calls f for the planned rows from one key to before another, in order.
func (x *segments) scanRows(from, to []byte, f func(key, value []byte)) {
	for bytes.Compare(from, to) < 0 {
		from = x.rows.Scan(from, to, segmentSize, f)
	}
}

func (x *segments) readRuns(segment uint64) (runs []run) {
	x.scanRows(runKey(segment*segmentSize), runKey((segment+1)*segmentSize), func(key, value []byte) {
		queue, n := binary.Uvarint(value)
		first := binary.BigEndian.Uint64(key[1:])
		runs = append(runs, run{first: first, queue: record.StreamID(queue), jobDeltas: value[max(n, 0):]})
	})
	return runs
}

// addRecord notes that the record at is that of a job.
func (x *segments) addRecord(queue record.StreamID, job, recordSeq uint64) {
	x.load()
	switch segment := recordSeq / segmentSize; {
	case !x.exists:
		x.oldest, x.open = segment, segment
		x.saveRange()
	case segment != x.open:
		x.closeSegment()
		x.open = segment
		x.saveRange()
	}
	x.runs = appendToRuns(x.runs, queue, job, recordSeq)
	x.unwritten = appendToRuns(x.unwritten, queue, job, recordSeq)
	if x.cachedRecords != nil && x.cachedBucket == (bucket{queue, job / bucketSize}) {
		x.cachedRecords[job%bucketSize] = recordSeq
	}
}

func (x *segments) writeRuns() {
	for _, r := range x.unwritten {
		x.rows.Put(runKey(r.first), append(binary.AppendUvarint(nil, uint64(r.queue)), r.jobDeltas...))
	}
	x.unwritten = nil
}

// closeSegment writes the bucket rows of the open segment.
func (x *segments) closeSegment() {
	x.writeRuns()
	invertRuns(x.runs, func(b bucket, value []byte) { x.rows.Put(b.key(x.open), value) })
	x.runs = nil
	x.noteRemoved(x.open * segmentSize) // it may be empty already
}

// invertRuns calls f with the value of each bucket row that follows from the runs of a segment.
func invertRuns(runs []run, f func(b bucket, value []byte)) {
	var order []bucket
	values := make(map[bucket][]byte)
	for _, r := range runs {
		r.eachRecord(func(job, recordSeq uint64) {
			b := bucket{r.queue, job / bucketSize}
			value := values[b]
			if value == nil {
				order = append(order, b)
			}
			value = binary.BigEndian.AppendUint16(value, uint16(job%bucketSize))
			values[b] = binary.BigEndian.AppendUint16(value, uint16(recordSeq%segmentSize))
		})
	}
	for _, b := range order {
		f(b, values[b])
	}
}

// findRecord returns the sequence of the latest packed record of a job, or 0.
func (x *segments) findRecord(queue record.StreamID, job uint64) uint64 {
	x.load()
	if !x.exists {
		return 0
	}
	if b := (bucket{queue, job / bucketSize}); x.cachedRecords == nil || x.cachedBucket != b {
		x.cacheBucket(b)
	}
	return x.cachedRecords[job%bucketSize]
}

// cacheBucket fills records from the rows of a bucket and the runs of the open segment.
func (x *segments) cacheBucket(b bucket) {
	x.cachedBucket = b
	if x.cachedRecords == nil {
		x.cachedRecords = new([bucketSize]uint64)
	}
	clear(x.cachedRecords[:])
	x.scanRows(b.key(x.oldest), b.key(math.MaxUint64), func(key, value []byte) {
		segmentStart := binary.BigEndian.Uint64(key[len(key)-8:]) * segmentSize
		for ; len(value) >= 4; value = value[4:] {
			jobOffset := binary.BigEndian.Uint16(value) % bucketSize
			recordOffset := binary.BigEndian.Uint16(value[2:])
			x.cachedRecords[jobOffset] = segmentStart + uint64(recordOffset)
		}
	})
	for _, r := range x.runs {
		r.eachRecord(func(job, recordSeq uint64) {
			if b == (bucket{r.queue, job / bucketSize}) {
				x.cachedRecords[job%bucketSize] = recordSeq
			}
		})
	}
}

// noteRemoved notes that the forming envelope removes the record at.
func (x *segments) noteRemoved(recordSeq uint64) {
	if segment := recordSeq / segmentSize; !slices.Contains(x.shrunk, segment) && len(x.shrunk) < maxDrops {
		x.shrunk = append(x.shrunk, segment)
	}
}

// seal writes the runs of the forming envelope, and deletes the rows of empty segments. A segment that exceeds maxDrops is
// left until it is below the stream's first record.
func (x *segments) seal() {
	x.load()
	state, shrunk := x.planned.State(), x.shrunk
	x.shrunk = nil
	if !x.exists {
		return
	}
	if state.Messages == 0 {
		x.rows.DeleteRange([]byte{kindRun}, []byte{kindTenant + 1})
		x.reset()
		return
	}
	x.writeRuns()
	first := min(state.FirstSeq/segmentSize, x.open)
	x.dropBelow(first)
	for _, segment := range shrunk {
		if segment > first && segment < x.open && x.isEmpty(segment) {
			x.dropSegment(segment)
		}
	}
}

func (x *segments) isEmpty(segment uint64) bool {
	m := x.planned.Next(segment * segmentSize)
	return m == nil || m.Seq/segmentSize > segment
}

func (x *segments) dropBelow(first uint64) {
	for n := 0; n < maxDrops && x.oldest < first; n++ {
		if x.dropSegment(x.oldest) {
			x.oldest++
		} else {
			x.oldest = x.nextWithRows(x.oldest, first)
		}
		x.saveRange()
	}
}

// nextWithRows returns the first segment in [from, to) that has a run row, or to if there is none. A restore from a
// backup skips so many sequences that the segments cannot be visited one by one.
func (x *segments) nextWithRows(from, to uint64) uint64 {
	key, _, ok := x.rows.Seek(runKey(from*segmentSize), runKey(to*segmentSize))
	if !ok {
		return to
	}
	return binary.BigEndian.Uint64(key[1:]) / segmentSize
}

// dropSegment deletes the rows of a full segment, and reports whether it had any.
func (x *segments) dropSegment(segment uint64) bool {
	x.cachedRecords = nil
	runs := x.readRuns(segment)
	for _, r := range runs {
		x.rows.Delete(runKey(r.first))
	}
	invertRuns(runs, func(b bucket, _ []byte) { x.rows.Delete(b.key(segment)) })
	return len(runs) > 0
}
