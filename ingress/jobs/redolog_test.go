package jobs

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/writeback"
)

// newBusyQueue returns a queue that may buffer its rows.
func newBusyQueue(t *testing.T) *queue {
	q := newQueue(t, Config{})
	q.pool = writeback.NewPool(writeback.Config{Bytes: 32 << 20})
	q.Scheduler = Create(q.env(), q.settings, 0)
	return q
}

// inEnvelopes calls f for 0 to n-1, and seals an envelope after every 25 calls.
func (q *queue) inEnvelopes(n int, f func(i int)) {
	for i := range n {
		if f(i); i%25 == 24 {
			q.now += int64(time.Millisecond)
			q.Flush()
		}
	}
}

// run leases and acks n jobs, of which 50 run at a time.
func (q *queue) run(n int, before func(i int)) {
	var running []Delivery
	q.inEnvelopes(n, func(i int) {
		before(i)
		running = append(running, q.fetch())
		if len(running) > 50 {
			q.ack(running[0])
			running = running[1:]
		}
	})
	for _, d := range running {
		q.ack(d)
	}
}

func mixedJob(i, keys int) Job {
	return Job{Priority: uint8(i / 7 % priorities), Tenant: name(1 + i%100), Key: name(1 + i%keys)}
}

func TestShortLivedJobsCostAlmostNoRows(t *testing.T) {
	t.Parallel()
	const n = 10_000
	q := newBusyQueue(t)
	q.run(500, func(i int) { q.publish(mixedJob(n+i, 2*n), 0) }) // makes it busy
	c := q.measure(func() { q.run(n, func(i int) { q.publish(mixedJob(i, n), 0) }) })
	if c.writes > n/10 || c.gets+c.seeks > n/10 {
		t.Errorf("%d jobs with a key each cost %+v", n, c)
	}
	q.wantDrained()
}

func TestStoredJobsCostFewRows(t *testing.T) {
	t.Parallel()
	const n = 10_000
	q := newBusyQueue(t)
	q.inEnvelopes(n, func(i int) { q.publish(mixedJob(i, 500), 0) })
	for q.Flush(); q.Deadline() != Never; q.Flush() {
		q.wait(time.Second)
	}
	q.failOver()
	if c := q.measure(func() { q.run(n, func(int) {}) }); c.writes > 3*n/2 || c.gets+c.seeks > n/2 {
		t.Errorf("%d stored jobs cost %+v", n, c)
	}
	q.wantDrained()
}

func TestLeasesAndAttemptsInTheRedoLogSurviveAFailover(t *testing.T) {
	t.Parallel()
	q := newBusyQueue(t)
	q.run(500, func(i int) { q.publish(mixedJob(i, 500), 0) })
	q.Flush()
	seq := q.publish(Job{Key: name(1)}, 0)
	first := q.fetch()
	q.Nak(seq, first.ConsumerSeq, 0, q.now)
	second := q.fetch()
	q.Flush()
	if _, stored := q.rows.values[string(q.Scheduler.rows.numberKey(rowkind.Lease, second.ConsumerSeq))]; stored {
		t.Fatal("the lease has a row of its own")
	}
	q.failOver()
	if r := q.Ack(seq, second.ConsumerSeq, q.now); r.Outcome != Finished || r.Late || r.Deliveries != 2 {
		t.Errorf("the ack of the second delivery has the result %+v", r)
	}
	q.cancel(seq)
	q.wantDrained()
}
