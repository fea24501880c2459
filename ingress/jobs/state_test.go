package jobs

import (
	"testing"
	"time"
)

// replicaRows reads a queue's rows as a follower does.
type replicaRows struct{ *memRows }

func (r replicaRows) Each(from, to []byte, f func(value []byte)) {
	for key, value, ok := r.Seek(from, to); ok; key, value, ok = r.Seek(append(key[:len(key):len(key)], 0), to) {
		f(value)
	}
}

func TestPeekInfoMatchesALoadedScheduler(t *testing.T) {
	t.Parallel()
	q := newQueue(t, Config{})
	for _, delay := range []time.Duration{0, 0, 0, time.Hour} {
		q.publish(Job{}, delay)
	}
	q.fetch()
	q.Flush()
	got, err := PeekInfo(replicaRows{q.rows})
	if want := q.Info(); err != nil || got != want || got.Ready != 2 || got.Delayed != 1 || got.Running != 1 {
		t.Errorf("PeekInfo returned %+v and %v, want %+v", got, err, want)
	}
}
