package late

import (
	"encoding/binary"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// Max is the most late firings of one schedule.
const Max = 10

// Ready is the Job of firings that wait for no job.
const Ready = 0

// Firings are the late firings of one schedule.
type Firings struct {
	// Job is the sequence of the job that they wait for, or Ready.
	Job uint64
	// Times are the wall times at which they were due, oldest first.
	Times []int64
}

// Store has the late firings of one queue.
type Store struct {
	rows    jobs.Rows
	isEmpty bool // saves the lookups in most queues
}

// Load reads the state of a queue's late firings.
func Load(rows jobs.Rows) *Store {
	s := &Store{rows: rows}
	s.Reload()
	return s
}

// Reload discards the planned state.
func (s *Store) Reload() {
	_, _, found := s.rows.Seek([]byte{rowkind.LateFirings}, []byte{rowkind.LateFirings + 1})
	s.isEmpty = !found
}

func keyOf(kind byte, numbers ...uint64) []byte {
	key := []byte{kind}
	for _, n := range numbers {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return key
}

// Get returns the late firings of a schedule.
func (s *Store) Get(schedule uint64) (f Firings) {
	if s.isEmpty {
		return f
	}
	value, _ := s.rows.Get(keyOf(rowkind.LateFirings, schedule))
	r := codec.Reader{Rest: value}
	f.Job = r.Uvarint()
	for len(r.Rest) > 0 && !r.Failed {
		f.Times = append(f.Times, int64(r.Uvarint()))
	}
	return f
}

// Take returns and deletes the late firings of a schedule.
func (s *Store) Take(schedule uint64) []int64 {
	f := s.Get(schedule)
	if len(f.Times) == 0 {
		return nil
	}
	s.rows.Delete(keyOf(rowkind.LateFirings, schedule))
	s.rows.Delete(keyOf(rowkind.LateByJob, f.Job, schedule))
	s.rows.Delete(keyOf(rowkind.LateByTime, uint64(f.Times[0]), schedule))
	s.Reload()
	return f.Times
}

// Add merges firings with those that a schedule has, and makes them all wait for a job. It keeps the oldest Max, and returns
// the number of the others.
func (s *Store) Add(schedule, job uint64, times ...int64) (dropped int) {
	all := slices.Concat(s.Take(schedule), times)
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	kept := all[:min(len(all), Max)]
	value := codec.AppendUvarints(nil, job)
	for _, at := range kept {
		value = codec.AppendUvarints(value, uint64(at))
	}
	s.rows.Put(keyOf(rowkind.LateFirings, schedule), value)
	s.rows.Put(keyOf(rowkind.LateByJob, job, schedule), []byte{})
	s.rows.Put(keyOf(rowkind.LateByTime, uint64(kept[0]), schedule), []byte{})
	s.isEmpty = false
	return len(all) - len(kept)
}

// NextWaiting returns the first schedule above after whose firings wait for a job, which may be Ready. It returns 0 if
// there is none.
func (s *Store) NextWaiting(job, after uint64) (schedule uint64) {
	if s.isEmpty {
		return 0
	}
	key, _, found := s.rows.Seek(keyOf(rowkind.LateByJob, job, after+1), keyOf(rowkind.LateByJob, job+1))
	if !found {
		return 0
	}
	return binary.BigEndian.Uint64(key[1+8:])
}

// Oldest returns the time of the queue's oldest late firing, or 0 if it has none.
func (s *Store) Oldest() int64 {
	if s.isEmpty {
		return 0
	}
	key, _, found := s.rows.Seek([]byte{rowkind.LateByTime}, []byte{rowkind.LateByTime + 1})
	if !found {
		return 0
	}
	return int64(binary.BigEndian.Uint64(key[1:]))
}

// Purge deletes all late firings.
func (s *Store) Purge() {
	if !s.isEmpty {
		s.rows.DeleteRange([]byte{rowkind.LateFirings}, []byte{rowkind.LateByTime + 1})
		s.isEmpty = true
	}
}
