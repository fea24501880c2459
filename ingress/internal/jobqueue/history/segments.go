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
	s    *plan.Stream
	rows *plan.JobRows

	loaded bool
	used   bool   // the row of kindSegments exists, and holds the next two
	oldest uint64 // no earlier segment has rows
	open   uint64 // it has no bucket rows
	runs   []run  // of the open segment, joined where possible

	// records has the latest record of each job of the bucket that was last searched, because a list asks for neighbouring
	// jobs. It is nil if a segment has been dropped since.
	records  *[bucketSize]uint64
	searched bucket

	// Of the forming envelope.
	unwritten []run
	thinned   []uint64 // the segments of which it removes records
}

// A run lists the jobs of consecutive records of one queue.
type run struct {
	first, next uint64 // the sequences of the records; next is excluded
	queue       record.StreamID
	jobs        []byte // the difference of each job's sequence from the one before, as varints
	lastJob     uint64
}

func (r *run) each(f func(job, at uint64)) {
	job, at := uint64(0), r.first
	for b := r.jobs; len(b) > 0; at++ {
		step, n := binary.Varint(b)
		if n <= 0 {
			return
		}
		job, b = job+uint64(step), b[n:]
		f(job, at)
	}
}

// extend adds the record at to the last run, or to a new one.
func extend(runs []run, queue record.StreamID, job, at uint64) []run {
	if n := len(runs); n == 0 || runs[n-1].queue != queue || runs[n-1].next != at {
		runs = append(runs, run{first: at, queue: queue})
	}
	r := &runs[len(runs)-1]
	r.jobs, r.lastJob, r.next = binary.AppendVarint(r.jobs, int64(job-r.lastJob)), job, at+1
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
	value, used := x.rows.Get([]byte{kindSegments})
	if x.loaded, x.used = true, used; used {
		var n int
		x.oldest, n = binary.Uvarint(value)
		x.open, _ = binary.Uvarint(value[max(n, 0):])
		for _, r := range x.readRuns(x.open) {
			r.each(func(job, at uint64) { x.runs = extend(x.runs, r.queue, job, at) })
		}
	}
}

func (x *segments) save() {
	x.used = true
	x.rows.Put([]byte{kindSegments}, binary.AppendUvarint(binary.AppendUvarint(nil, x.oldest), x.open))
}

// reset discards what is in memory.
func (x *segments) reset() { *x = segments{s: x.s, rows: x.rows} }

// scan calls f for the planned rows from one key to before another, in order.
func (x *segments) scan(from, to []byte, f func(key, value []byte)) {
	for bytes.Compare(from, to) < 0 {
		from = x.rows.Scan(from, to, segmentSize, f)
	}
}

func (x *segments) readRuns(segment uint64) (runs []run) {
	x.scan(runKey(segment*segmentSize), runKey((segment+1)*segmentSize), func(key, value []byte) {
		queue, n := binary.Uvarint(value)
		first := binary.BigEndian.Uint64(key[1:])
		runs = append(runs, run{first: first, queue: record.StreamID(queue), jobs: value[max(n, 0):]})
	})
	return runs
}

// add notes that the record at is that of a job.
func (x *segments) add(queue record.StreamID, job, at uint64) {
	x.load()
	switch segment := at / segmentSize; {
	case !x.used:
		x.oldest, x.open = segment, segment
		x.save()
	case segment != x.open:
		x.close()
		x.open = segment
		x.save()
	}
	x.runs, x.unwritten = extend(x.runs, queue, job, at), extend(x.unwritten, queue, job, at)
	if x.records != nil && x.searched == (bucket{queue, job / bucketSize}) {
		x.records[job%bucketSize] = at
	}
}

func (x *segments) writeRuns() {
	for _, r := range x.unwritten {
		x.rows.Put(runKey(r.first), append(binary.AppendUvarint(nil, uint64(r.queue)), r.jobs...))
	}
	x.unwritten = nil
}

// close writes the bucket rows of the open segment.
func (x *segments) close() {
	x.writeRuns()
	invert(x.runs, func(b bucket, value []byte) { x.rows.Put(b.key(x.open), value) })
	x.runs = nil
	x.removed(x.open * segmentSize) // it may be empty already
}

// invert calls f with the value of each bucket row that follows from the runs of a segment.
func invert(runs []run, f func(b bucket, value []byte)) {
	var order []bucket
	values := make(map[bucket][]byte)
	for _, r := range runs {
		r.each(func(job, at uint64) {
			b := bucket{r.queue, job / bucketSize}
			value := values[b]
			if value == nil {
				order = append(order, b)
			}
			value = binary.BigEndian.AppendUint16(value, uint16(job%bucketSize))
			values[b] = binary.BigEndian.AppendUint16(value, uint16(at%segmentSize))
		})
	}
	for _, b := range order {
		f(b, values[b])
	}
}

// find returns the sequence of the latest packed record of a job, or 0.
func (x *segments) find(queue record.StreamID, job uint64) uint64 {
	if x.load(); !x.used {
		return 0
	}
	if b := (bucket{queue, job / bucketSize}); x.records == nil || x.searched != b {
		x.search(b)
	}
	return x.records[job%bucketSize]
}

// search fills records from the rows of a bucket and the runs of the open segment.
func (x *segments) search(b bucket) {
	if x.searched = b; x.records == nil {
		x.records = new([bucketSize]uint64)
	}
	clear(x.records[:])
	x.scan(b.key(x.oldest), b.key(math.MaxUint64), func(key, value []byte) {
		first := binary.BigEndian.Uint64(key[len(key)-8:]) * segmentSize
		for ; len(value) >= 4; value = value[4:] {
			x.records[binary.BigEndian.Uint16(value)%bucketSize] = first + uint64(binary.BigEndian.Uint16(value[2:]))
		}
	})
	for _, r := range x.runs {
		r.each(func(job, at uint64) {
			if b == (bucket{r.queue, job / bucketSize}) {
				x.records[job%bucketSize] = at
			}
		})
	}
}

// removed notes that the forming envelope removes the record at.
func (x *segments) removed(at uint64) {
	if segment := at / segmentSize; !slices.Contains(x.thinned, segment) && len(x.thinned) < maxDrops {
		x.thinned = append(x.thinned, segment)
	}
}

// seal writes the runs of the forming envelope, and deletes the rows of empty segments. A segment that exceeds maxDrops is
// left until it is below the stream's first record.
func (x *segments) seal() {
	x.load()
	state, thinned := x.s.State(), x.thinned
	if x.thinned = nil; !x.used {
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
	for _, segment := range thinned {
		if segment > first && segment < x.open && x.isEmpty(segment) {
			x.drop(segment)
		}
	}
}

func (x *segments) isEmpty(segment uint64) bool {
	m := x.s.Next(segment * segmentSize)
	return m == nil || m.Seq/segmentSize > segment
}

func (x *segments) dropBelow(first uint64) {
	for n := 0; n < maxDrops && x.oldest < first; n++ {
		if x.drop(x.oldest) {
			x.oldest++
		} else if key, _, ok := x.rows.Seek(runKey(x.oldest*segmentSize), runKey(first*segmentSize)); ok {
			x.oldest = binary.BigEndian.Uint64(key[1:]) / segmentSize // a restore skips very many sequences
		} else {
			x.oldest = first
		}
		x.save()
	}
}

// drop deletes the rows of a full segment, and reports whether it had any.
func (x *segments) drop(segment uint64) bool {
	x.records = nil
	runs := x.readRuns(segment)
	for _, r := range runs {
		x.rows.Delete(runKey(r.first))
	}
	invert(runs, func(b bucket, _ []byte) { x.rows.Delete(b.key(segment)) })
	return len(runs) > 0
}
