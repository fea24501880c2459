package jobs

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

func TestJobsRunByPriorityThenSequence(t *testing.T) {
	t.Parallel()
	q, rng := newQueue(t, Config{}), rand.New(rand.NewPCG(1, 1))
	var want, got []uint64
	for range 500 {
		want = append(want, q.publish(Job{Priority: uint8(rng.IntN(priorities))}, 0))
	}
	slices.SortStableFunc(want, func(a, b uint64) int { return cmp.Compare(q.jobs[b].Priority, q.jobs[a].Priority) })
	for d := q.fetch(); d.Seq != 0; d = q.fetch() {
		got = append(got, d.Seq)
		q.ack(d)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("order = %v, want %v", got, want)
	}
	q.wantDrained()
}

func TestTenantsTakeTurnsWithinOneInstant(t *testing.T) {
	t.Parallel()
	for _, acks := range []bool{false, true} {
		q := newQueue(t, Config{})
		for i := range 12 {
			q.publish(Job{Tenant: name(i / 4)}, 0)
		}
		for i := range 12 {
			d := q.fetch()
			if want := uint64(1 + i%3*4 + i/3); d.Seq != want {
				t.Fatalf("with acks %t, delivery %d is job %d, want %d", acks, i, d.Seq, want)
			}
			if acks {
				q.ack(d)
			}
			q.failOver()
		}
	}
}

func TestFreeWorkerGoesToTheTenantWithFewestRunningJobs(t *testing.T) {
	t.Parallel()
	q := newQueue(t, Config{})
	for range 100 {
		q.publish(Job{Tenant: name(1)}, time.Minute)
	}
	q.wait(time.Minute)
	for range 9 {
		q.fetch()
	}
	for range 20 {
		seq := q.publish(Job{Tenant: name(2)}, 0)
		d := q.fetch()
		if d.Seq != seq {
			t.Fatalf("delivered job %d of the busy tenant before job %d", d.Seq, seq)
		}
		q.ack(d)
	}
}

func TestRetryWaitsBetweenHalfAndAllOfTheBackoff(t *testing.T) {
	t.Parallel()
	for jitter, share := range map[int64]time.Duration{0: 1, 4: 2} {
		q := newQueue(t, Config{RetryBase: time.Second, RetryMax: time.Hour, MaxDeliver: 80})
		q.jitter = jitter
		q.publish(Job{}, 0)
		for n, d := 1, time.Second; n < 80; n, d = n+1, min(2*d, time.Hour) {
			sent := q.fetch()
			q.Nak(sent.Seq, sent.ConsumerSeq, Backoff, q.now)
			if got := time.Duration(q.ReadyAt() - q.now); got != d/share {
				t.Fatalf("retry %d waits %v, want %v", n, got, d/share)
			}
			if q.wait(d/share - 1); q.fetch().Seq != 0 {
				t.Fatalf("retry %d came early", n)
			}
			q.wait(1)
		}
		q.fetch()
		if died := q.wait(time.Minute); !slices.Equal(died, []DeadJob{{1, ReasonAckWait, "", 80}}) {
			t.Fatalf("died = %+v", died)
		}
	}
}

func TestLeaseHoldsItsKeyAfterItsJobIsGone(t *testing.T) {
	t.Parallel()
	for how, remove := range map[string]func(*queue){
		"delete":   func(q *queue) { q.cancel(1) },
		"late ack": func(q *queue) { q.ack(Delivery{Seq: 1, ConsumerSeq: 1}) },
		"purge":    func(q *queue) { q.Purge(2) },
	} {
		q := newQueue(t, Config{})
		q.publish(Job{Key: name(1)}, 0)
		q.fetch()
		q.wait(time.Minute)
		d := q.fetch()
		remove(q)
		q.failOver()
		next := q.publish(Job{Key: name(1)}, 0)
		if q.fetch().Seq != 0 {
			t.Fatalf("after a %s, two leases hold one key", how)
		}
		if r := q.Nak(d.Seq, d.ConsumerSeq, Backoff, q.now); r.Outcome != Gone {
			t.Fatalf("after a %s, nak = %+v", how, r)
		}
		d = q.fetch()
		if d.Seq != next {
			t.Fatalf("after a %s, the key was not released", how)
		}
		q.ack(d)
		q.wantDrained()
	}
}

func TestTermTextIsSafeForAHeader(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"bad input":                     "bad input",
		"a\r\nHoldfast-Key: b\x00\xff":  "a  Holdfast-Key: b \uFFFD",
		"x" + strings.Repeat("é", 5000): "x" + strings.Repeat("é", 4095),
	} {
		q := newQueue(t, Config{DeadLetter: true})
		q.publish(Job{}, 0)
		q.Term(q.fetch().Seq, 1, text, q.now)
		q.failOver()
		if got := q.Dead(10); !slices.Equal(got, []DeadJob{{1, ReasonTerm, want, 1}}) || got[0].Reason.String() != "term" {
			t.Errorf("term %q left %+v", text, got)
		}
	}
}

func TestExtensionIsFromOneSecondToOneDay(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]time.Duration{"": 0, " ": 0, " 1s": time.Second, " 24h": 24 * time.Hour} {
		if got, ok := ParseExtension([]byte(arg)); !ok || got != want {
			t.Errorf("ParseExtension(%q) = %v, %t", arg, got, ok)
		}
	}
	for _, arg := range []string{" 0", " 999ms", " 24h1ns", " -1m", " 10x", " soon"} {
		if _, ok := ParseExtension([]byte(arg)); ok {
			t.Errorf("ParseExtension accepted %q", arg)
		}
	}
}

func TestTruncatedRowsAreReported(t *testing.T) {
	t.Parallel()
	for _, kind := range []byte{rowkind.Scheduler, rowkind.Lease, rowkind.Job, rowkind.Lane, rowkind.Turn, rowkind.Key, rowkind.Chain, rowkind.Bucket, rowkind.Dead} {
		q := newQueue(t, Config{DeadLetter: true})
		for range 4 {
			q.publish(Job{Key: name(1)}, 0)
		}
		q.Term(q.fetch().Seq, 1, "", q.now)
		d := q.fetch()
		q.publish(Job{Tenant: name(1), Priority: 9}, time.Second)
		q.Flush()
		for key, value := range q.rows.values {
			if key[0] == kind {
				q.rows.values[key] = value[:len(value)-1]
			}
		}
		s, err := Load(q.env(), q.settings)
		if err == nil {
			s.Ack(d.Seq, d.ConsumerSeq, q.now)
			s.Dead(1)
			s.Remove(q.jobs[1], q.now)
			s.ProcessDue(nil, q.now+int64(time.Minute))
			s.Peek(q.now)
			err = s.Err()
		}
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("truncated rows of kind %d: error %v", kind, err)
		}
	}
}
