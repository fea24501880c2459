package jobs

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (q *queue) countChainRows() (rows int) {
	q.Flush()
	for key := range q.rows.values {
		if key[0] == rowkind.Chain {
			rows++
		}
	}
	return rows
}

func TestManyBlockedJobsShareRows(t *testing.T) {
	t.Parallel()
	const n = maxFind + 1600
	q := newQueue(t, Config{})
	fill := func() (rows int) {
		for range n {
			q.publish(Job{Tenant: name(1), Key: name(2)}, 0)
		}
		return q.countChainRows()
	}
	q.policy.cfg.shareBlocksFrom = math.MaxInt // as in releases before 0.4.0
	if rows := fill(); rows != n-1 {
		t.Fatalf("%d chain rows without sharing, want %d", rows, n-1)
	}
	q.policy.cfg.shareBlocksFrom = 0
	if added := fill() - (n - 1); added > n/10 {
		t.Fatalf("%d jobs added %d chain rows", n, added)
	}
	for seq := range uint64(2 * n) {
		d := q.fetch()
		if d.Seq != seq+1 {
			t.Fatalf("delivered job %d, want %d", d.Seq, seq+1)
		}
		q.ack(d)
	}
	q.wantDrained()
}

// The chains of the model's trials are too short to span many blocks, and their jobs come in order.
func TestLongChainKeepsItsOrderAcrossBlocks(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 5))
	q, other := newQueue(t, Config{shareBlocksFrom: 20, KeyPriority: true}), newQueue(t, Config{})
	other.jobs = q.jobs
	var want, elsewhere []uint64
	add := func() {
		job := Job{Tenant: name(1), Key: name(2), Priority: pick[uint8](rng, 0, 4, 9), Limits: Limits{Attempts: rng.IntN(2)}}
		if q.wait(time.Microsecond); rng.IntN(4) > 0 {
			want = append(want, q.publish(job, 0))
			return
		}
		other.last, other.now = q.last, q.now
		q.last = other.publish(job, 0)
		elsewhere = append(elsewhere, q.last)
	}
	take := func(from *[]uint64) uint64 {
		i := rng.IntN(len(*from))
		seq := (*from)[i]
		*from = slices.Delete(*from, i, i+1)
		return seq
	}
	for range 400 {
		add()
	}
	for len(want) > 0 {
		switch n := rng.IntN(100); {
		case n < 2:
			q.failOver()
		case n < 25:
			add()
		case n < 35:
			q.cancel(take(&want))
		case n < 45 && len(elsewhere) > 0:
			seq := take(&elsewhere)
			other.Transfer(q.jobs[seq], q.Scheduler, q.now)
			want = slices.Sorted(slices.Values(append(want, seq)))
		case n < 50:
			q.Move(q.jobs[pick(rng, want...)], q.now, q.now)
		case n < 60:
			q.wantBlocked(want[1:])
		default:
			d := q.fetch()
			if d.Seq != want[0] {
				t.Fatalf("delivered job %d, want %d", d.Seq, want[0])
			}
			q.ack(d)
			want = want[1:]
		}
	}
	q.wantDrained()
}

func (q *queue) wantBlocked(want []uint64) {
	q.t.Helper()
	got, ok := q.Find(jsapi.JobBlocked, q.now)
	slices.Sort(got)
	if !ok || !slices.Equal(got, want) {
		q.t.Fatalf("found the blocked jobs %v (%t), want %v", got, ok, want)
	}
	for _, seq := range want {
		var info jsapi.JobInfo
		if q.Describe(q.jobs[seq], &info, q.now); info.State != jsapi.JobBlocked || info.Due.UnixNano() < q.jobs[seq].Due {
			q.t.Fatalf("job %d is %s and due at %v", seq, info.State, info.Due)
		}
	}
}
