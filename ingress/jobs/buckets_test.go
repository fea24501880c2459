package jobs

import (
	"testing"
	"time"
)

func TestScatteredDelaysAreCountedWithoutReads(t *testing.T) {
	t.Parallel()
	const seconds, each = 100, 3
	q := newQueue(t, Config{})
	for i := range manyBuckets {
		q.publish(Job{}, 3*time.Hour+time.Duration(i)*time.Second)
	}
	q.rows.cost = cost{}
	for i := range seconds * each {
		q.publish(Job{}, 2*time.Hour+time.Duration(i%seconds)*time.Second)
	}
	if reads := q.rows.gets + q.rows.seeks; reads > 0 {
		t.Errorf("storing took %d reads", reads)
	}
	want := func(delayed, ready uint64) {
		t.Helper()
		if in := q.Info(); in.Delayed != manyBuckets+delayed || in.Ready != ready || q.Err() != nil {
			t.Fatalf("%+v, %v; want %d more delayed, and %d ready", in, q.Err(), delayed, ready)
		}
	}
	own, shared := q.publish(Job{}, 2*time.Hour), q.publish(Job{}, 2*time.Hour)
	q.failOver()
	q.cancel(own)
	q.cancel(shared)
	want(seconds*each, 0)
	q.now += int64(150 * time.Minute)
	q.ProcessDue(nil, q.now) // it stops within a second
	want(seconds*each-MaxStep, MaxStep)
	for seq := uint64(manyBuckets + 1); seq < own; seq++ {
		q.cancel(seq)
	}
	want(0, 0)
}
