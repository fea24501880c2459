package jobs

import (
	"encoding/binary"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// Schedules lists the schedules of a queue with their firings, from feature level 7 on. A schedule that was stored
// earlier gets its row when it next fires.
type Schedules struct{ Rows Rows }

// Firings are the last firing of a schedule that appended a job, and the next firing. Each is 0 if unknown.
type Firings struct {
	Last, Next int64
	// Skipped counts the firings that ran no job, from feature level 12 on. The other fields describe the latest.
	Skipped    uint64
	SkippedAt  int64
	SkipReason string
}

func scheduleKey(seq uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowkind.Schedule}, seq)
}

// Put adds or updates a schedule.
func (s Schedules) Put(seq uint64, f Firings) {
	value := codec.AppendUvarints(nil, uint64(f.Last), uint64(f.Next))
	if f.Skipped > 0 {
		value = append(codec.AppendUvarints(value, f.Skipped, uint64(f.SkippedAt)), f.SkipReason...)
	}
	s.Rows.Put(scheduleKey(seq), value)
}

// Get returns the firings of a schedule.
func (s Schedules) Get(seq uint64) Firings {
	value, _ := s.Rows.Get(scheduleKey(seq))
	d := decoder{Rest: value}
	f := Firings{Last: d.time(), Next: d.time(), Skipped: d.Uvarint(), SkippedAt: d.time()}
	f.SkipReason = string(d.Rest)
	return f
}

// Skip records firings of a schedule that ran no job.
func (s Schedules) Skip(seq, count uint64, now int64, reason string) {
	f := s.Get(seq)
	f.Skipped += count
	f.SkippedAt, f.SkipReason = now, fmt.Sprintf("%.200s", reason)
	s.Put(seq, f)
}

// Has reports whether a schedule is listed.
func (s Schedules) Has(seq uint64) bool {
	_, ok := s.Rows.Get(scheduleKey(seq))
	return ok
}

// Next returns the lowest listed sequence at or above from, or false if there is none.
func (s Schedules) Next(from uint64) (seq uint64, ok bool) {
	key, _, ok := s.Rows.Seek(scheduleKey(from), []byte{rowkind.Schedule + 1})
	if !ok || len(key) != 1+8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(key[1:]), true
}

// Count returns the number of listed schedules, but at most limit.
func (s Schedules) Count(limit uint64) (count uint64) {
	for seq := uint64(0); count < limit; count++ {
		var ok bool
		seq, ok = s.Next(seq + 1)
		if !ok {
			break
		}
	}
	return count
}

// Remove forgets a schedule that has left the stream.
func (s Schedules) Remove(seq uint64) {
	if s.Has(seq) {
		s.Rows.Delete(scheduleKey(seq))
	}
}

// Purge forgets all schedules.
func (s Schedules) Purge() {
	if _, ok := s.Next(0); ok {
		s.Rows.DeleteRange([]byte{rowkind.Schedule}, []byte{rowkind.Schedule + 1})
	}
}
