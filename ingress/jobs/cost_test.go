package jobs

import (
	"testing"
	"time"
)

func TestCostDoesNotGrowWithTheBacklog(t *testing.T) {
	t.Parallel()
	// cancelled leaves n tombstones between two jobs.
	cancelled := func(q *queue, n int, job func(int) (Job, time.Duration)) {
		first := q.last + 1
		for i := range n {
			q.publish(job(i))
		}
		q.publish(Job{}, 48*time.Hour)
		for seq := q.last - 1; seq >= first; seq-- {
			q.cancel(seq)
		}
	}
	spread := func(i int) (Job, time.Duration) { return Job{}, time.Hour + time.Duration(i)*time.Second }
	for kind, backlog := range map[string]func(*queue, int){
		"blocked": func(q *queue, n int) {
			for range n {
				q.publish(Job{Key: name(1)}, time.Hour)
			}
		},
		"delayed": func(q *queue, n int) {
			for i := range n {
				q.publish(spread(i))
			}
		},
		"delayed tenants": func(q *queue, n int) {
			for i := range n {
				q.publish(Job{Tenant: name(i)}, time.Hour)
			}
		},
		"done": func(q *queue, n int) {
			for range n {
				q.publish(Job{}, 0)
				q.ack(q.fetch())
			}
		},
		"cancelled": func(q *queue, n int) { cancelled(q, n, spread) },
		"cancelled tenants": func(q *queue, n int) {
			cancelled(q, n, func(i int) (Job, time.Duration) { return Job{Tenant: name(i + 1)}, time.Hour })
		},
		"cancelled at the time of the last job": func(q *queue, n int) {
			cancelled(q, n, func(int) (Job, time.Duration) { return Job{}, 48 * time.Hour })
		},
		"cancelled before wider gaps": func(q *queue, n int) {
			for days := 300; days > 0; days -= 50 {
				q.publish(Job{}, time.Duration(days)*24*time.Hour)
			}
			cancelled(q, n, spread)
		},
	} {
		t.Run(kind, func(t *testing.T) {
			costs := map[int]cost{}
			for _, n := range []int{10, 500} {
				q := newQueue(t, Config{})
				backlog(q, n)
				q.wait(time.Second)
				costs[n] = q.measure(func() { runOtherJobs(q) })
				if len(q.lanes.byID) > 0 {
					t.Errorf("%d lanes stay in memory", len(q.lanes.byID))
				}
			}
			if costs[500].total() > costs[10].total() {
				t.Errorf("other jobs cost %+v beside 500 jobs, and %+v beside 10", costs[500], costs[10])
			}
		})
	}
}

// runOtherJobs runs immediate, briefly delayed and retried jobs, with a failover in every round.
func runOtherJobs(q *queue) {
	for range 10 {
		q.publish(Job{}, 0)
		q.publish(Job{}, 500*time.Millisecond)
		q.publish(Job{}, 1500*time.Millisecond)
		d := q.fetch()
		q.failOver()
		q.Nak(d.Seq, d.ConsumerSeq, 2500*time.Millisecond, q.now)
		for range 3 {
			q.wait(time.Second)
			q.ack(q.fetch())
			q.Flush()
		}
	}
}

func TestCallsAreBounded(t *testing.T) {
	t.Parallel()
	const n = 4 * MaxStep
	q := newQueue(t, Config{TenantMaxRunning: 1, MaxDeliver: 1})
	for i := range n {
		q.publish(Job{Tenant: name(i), Priority: 9}, 0)
		q.publish(Job{Tenant: name(i)}, 0)
		q.publish(Job{Tenant: name(n), Priority: 1}, time.Hour+time.Duration(i)*time.Second)
		q.fetch()
	}
	if c := q.measure(func() {
		if _, status := q.Peek(q.now); status != Unfinished {
			t.Errorf("status = %d after skipping capped tenants", status)
		}
	}); c.total() > 6*MaxStep {
		t.Errorf("Peek costs %+v", c)
	}
	seq := q.publish(Job{Tenant: name(n + 1)}, 0)
	if d := q.fetch(); d.Seq != seq {
		t.Errorf("delivered %+v, want the job of the tenant below its cap", d)
	}
	q.now += int64(2 * time.Hour)
	if c := q.measure(func() { q.ProcessDue(nil, q.now) }); c.total() > 12*MaxStep || q.Deadline() > q.now {
		t.Errorf("Tick costs %+v", c)
	}
	q.wait(0)
	if c := q.measure(func() { q.Dead(n) }); c.total() > 2*MaxStep {
		t.Errorf("Dead costs %+v", c)
	}
	if c := q.measure(func() { q.Purge(q.last + 1) }); c.total() > 2 {
		t.Errorf("Purge costs %+v", c)
	}
	q.wantDrained()
}
