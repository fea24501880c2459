package history

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// A segment is segmentSize consecutive record sequences, and a bucket is bucketSize consecutive job sequences.
	segmentSize, bucketSize = 1024, 1024
	// maxDrops bounds the segments whose rows one envelope deletes.
	maxDrops = 8
)

// segments is an index from a job's sequence in the queue to its record's sequence in the history stream. Jobs end in
// any order, so one cannot be computed from the other. A row per job would be simple, but would undo the saving of
// packing the records. Instead, the index has two kinds of shared rows:
//
//	run row     record -> job   written by each envelope; lists the jobs of the records that it appends
//	bucket row  job -> record   written when a segment is full; one for each bucket with a job in that segment
//
// For example, if jobs 7, 5 and 2000 end as records 100 to 102, the run row says "from record 100: 7, 5, 2000". When
// segment 0 is full, the row (bucket 0, segment 0) gets 7->100 and 5->101, and the row (bucket 1, segment 0) gets
// 2000->102.
//
// addRecord extends the runs of the open segment, which is the newest, and calls closeSegment when the next one begins.
// findRecord reads the rows of the job's bucket, and the runs of the open segment, which are in memory. seal runs at
// the end of each envelope: it writes the new runs, and deletes the rows of segments that have no record left. Rows are
// deleted only by whole segments, so findRecord may return a record that has been removed.
type segments struct {
	planned *plan.Stream // the history stream
	rows    *plan.JobRows

	loaded bool
	exists bool   // the rowkind.HistorySegments row exists; it stores oldest and open
	oldest uint64 // no earlier segment has rows
	open   uint64 // the segment that receives new records; it has no bucket rows yet
	runs   []run  // of the open segment, joined where possible

	// cachedRecords maps each job of cachedBucket, modulo bucketSize, to its latest record, or to 0. The bucket of the
	// last lookup is cached because a list asks for neighbouring jobs. Dropping a segment sets it to nil.
	cachedRecords *[bucketSize]uint64
	cachedBucket  bucket

	// The changes of the envelope that is being planned, which seal completes.
	unwritten []run
	shrunk    []uint64 // the segments from which it removes records
}

// A run lists the jobs of consecutive records of one queue.
type run struct {
	first, next uint64 // the sequences of the records; next is excluded
	queue       record.StreamID
	jobDeltas   []byte // for each record, its job's sequence minus the previous job's, as a varint
	lastJob     uint64 // the base of the next delta
}

// eachRecord calls f with the job sequence and the record sequence of each entry, in order.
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

// appendToRuns adds a record to the last run, or starts a new run if the record does not continue it.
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

func runKey(first uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowkind.HistoryRun}, first)
}

// A bucket is the jobs of one queue whose sequence divided by bucketSize equals number.
type bucket struct {
	queue  record.StreamID
	number uint64
}

// key returns the key of the bucket's row for one segment. The rows of a bucket are adjacent, oldest segment first.
func (b bucket) key(segment uint64) []byte {
	key := binary.BigEndian.AppendUint64(reference{queue: b.queue}.key(rowkind.HistoryBucket), b.number)
	return binary.BigEndian.AppendUint64(key, segment)
}

// load reads the range of segments and the runs of the open segment, unless they are in memory.
func (x *segments) load() {
	if x.loaded {
		return
	}
	value, exists := x.rows.Get([]byte{rowkind.HistorySegments})
	x.loaded = true
	x.exists = exists
	if !exists {
		return
	}
	reader := codec.Reader{Rest: value}
	reader.Uvarints(&x.oldest, &x.open)
	for _, r := range x.readRuns(x.open) {
		r.eachRecord(func(job, recordSeq uint64) { x.runs = appendToRuns(x.runs, r.queue, job, recordSeq) })
	}
}

// saveRange writes oldest and open to the rowkind.HistorySegments row.
func (x *segments) saveRange() {
	x.exists = true
	x.rows.Put([]byte{rowkind.HistorySegments}, binary.AppendUvarint(binary.AppendUvarint(nil, x.oldest), x.open))
}

// reset discards the state in memory, so that the next use loads it from the rows.
func (x *segments) reset() { *x = segments{planned: x.planned, rows: x.rows} }

// scanRows calls f for the planned rows with from <= key < to, in order.
func (x *segments) scanRows(from, to []byte, f func(key, value []byte)) {
	for bytes.Compare(from, to) < 0 {
		from = x.rows.Scan(from, to, segmentSize, f)
	}
}

// readRuns returns the stored runs of a segment, with only first, queue and jobDeltas set.
func (x *segments) readRuns(segment uint64) (runs []run) {
	x.scanRows(runKey(segment*segmentSize), runKey((segment+1)*segmentSize), func(key, value []byte) {
		queue, n := binary.Uvarint(value)
		first := binary.BigEndian.Uint64(key[1:])
		runs = append(runs, run{first: first, queue: record.StreamID(queue), jobDeltas: value[max(n, 0):]})
	})
	return runs
}

// addRecord indexes a record that has just been appended.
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

// writeRuns stores each unwritten run as a row. Its key has the first record, and its value the queue and the deltas.
func (x *segments) writeRuns() {
	for _, r := range x.unwritten {
		x.rows.Put(runKey(r.first), append(binary.AppendUvarint(nil, uint64(r.queue)), r.jobDeltas...))
	}
	x.unwritten = nil
}

// closeSegment writes the remaining run rows and all bucket rows of the open segment.
func (x *segments) closeSegment() {
	x.writeRuns()
	invertRuns(x.runs, func(b bucket, value []byte) { x.rows.Put(b.key(x.open), value) })
	x.runs = nil
	x.noteRemoved(x.open * segmentSize) // its records may all be removed already, so seal must check it
}

// invertRuns groups the entries of one segment's runs by bucket, and calls f with the value of each bucket row. An
// entry of that value is two uint16s: the job's offset in the bucket, and the record's offset in the segment.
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

// cacheBucket fills cachedRecords from the rows of a bucket and then from the runs of the open segment. It reads them
// oldest first, so that a job's latest record wins.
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

// noteRemoved has seal check whether the segment of a removed record is empty. It notes at most maxDrops segments. Any
// others keep their rows until dropBelow reaches them.
func (x *segments) noteRemoved(recordSeq uint64) {
	if segment := recordSeq / segmentSize; !slices.Contains(x.shrunk, segment) && len(x.shrunk) < maxDrops {
		x.shrunk = append(x.shrunk, segment)
	}
}

// seal ends an envelope: it writes the new runs, and deletes the rows of the segments that have no record left.
func (x *segments) seal() {
	x.load()
	state, shrunk := x.planned.State(), x.shrunk
	x.shrunk = nil
	if !x.exists {
		return
	}
	if state.Messages == 0 {
		// The range includes the tenants' rows; see index.Seal.
		x.rows.DeleteRange([]byte{rowkind.HistoryRun}, []byte{rowkind.HistoryTenant + 1})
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

// dropBelow drops up to maxDrops segments below the segment first, and advances oldest past them.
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

// dropSegment deletes the rows of a closed segment, and reports whether it had any. The run rows are kept until then
// because they determine which bucket rows exist.
func (x *segments) dropSegment(segment uint64) bool {
	x.cachedRecords = nil
	runs := x.readRuns(segment)
	for _, r := range runs {
		x.rows.Delete(runKey(r.first))
	}
	invertRuns(runs, func(b bucket, _ []byte) { x.rows.Delete(b.key(segment)) })
	return len(runs) > 0
}
