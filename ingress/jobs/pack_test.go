package jobs

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// countPacks returns how many stored entry rows are packs, and how many are not.
func (q *queue) countPacks() (packs, single int) {
	q.Flush()
	for key := range q.rows.values {
		switch {
		case key[0] != rowkind.Entry:
		case isPack([]byte(key)):
			packs++
		default:
			single++
		}
	}
	return packs, single
}

func TestReadyJobsShareRows(t *testing.T) {
	t.Parallel()
	const n = 10*packSpan - 1
	q := newQueue(t, Config{})
	for _, wantPacks := range []int{0, 10} {
		for range n {
			if wantPacks == 0 {
				q.publishUnpacked()
			} else {
				q.publish(Job{}, 0)
			}
		}
		if packs, single := q.countPacks(); packs < wantPacks || packs > wantPacks*11/10 || single != n {
			t.Fatalf("%d packs and %d single entries, want about %d and %d", packs, single, wantPacks, n)
		}
	}
	c := q.measure(func() {
		for seq := range uint64(2 * n) {
			d := q.fetch()
			if d.Seq != seq+1 {
				t.Fatalf("delivered job %d, want %d", d.Seq, seq+1)
			}
			q.ack(d)
		}
	})
	if c.seeks > n+11 || c.tombstones > 0 {
		t.Errorf("the backlog costs %+v", c)
	}
	q.wantDrained()
}

// The lanes of the model's trials are too short to span many packs.
func TestLongLaneKeepsItsOrderAcrossPacks(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 4))
	q := newQueue(t, Config{})
	var want []uint64
	for range 20 * packSpan {
		want = append(want, q.publish(Job{}, time.Duration(rng.IntN(10)/9))) // a delayed job is not packed
		q.wait(time.Microsecond)
	}
	for len(want) > 0 {
		switch n := rng.IntN(100); {
		case n < 2:
			from := rng.IntN(len(want))
			to := min(from+rng.IntN(3*packSpan), len(want))
			for _, seq := range want[from:to] {
				q.cancel(seq)
			}
			want = slices.Delete(want, from, to)
		case n < 6:
			q.failOver()
			got, _ := q.Find(jsapi.JobReady, q.now)
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Fatalf("ready jobs = %v, want %v", got, want)
			}
		case n < 20:
			want = append(want, q.publish(Job{}, 0))
		case n < 30:
			d := q.take()
			q.Return(d.Seq, d.ConsumerSeq, q.now)
		default:
			d := q.fetch()
			if last := want[len(want)-1]; d.Seq != want[0] || !q.Has(q.jobs[last]) {
				t.Fatalf("delivered job %d, want %d; has job %d: %t", d.Seq, want[0], last, q.Has(q.jobs[last]))
			}
			q.ack(d)
			want = want[1:]
		}
	}
	q.wantDrained()
}

func TestDamagedPackIsReported(t *testing.T) {
	t.Parallel()
	for _, left := range []int{0, packedLen - 1, packedLen} {
		q := newQueue(t, Config{})
		q.publish(Job{}, 0)
		q.publish(Job{}, 0)
		q.Flush()
		key := string(newLane(laneID{}).packed.key(nil, 1))
		q.rows.values[key] = q.rows.values[key][:left]
		if q.Take(q.jobs[1], q.now); !errors.Is(q.Err(), ErrCorrupt) {
			t.Errorf("a pack cut to %d bytes gives the error %v", left, q.Err())
		}
	}
}
