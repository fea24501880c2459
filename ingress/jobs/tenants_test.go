package jobs

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestWeightMultipliesTheShare(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name           string
		tenants, slots int
		cfg            Config
	}{
		{name: "2 tenants, 12 slots", tenants: 2, slots: 12},
		{name: "41 tenants, 8 slots", tenants: 41, slots: 8},
		{name: "one slot", tenants: 2, slots: 1},
		{name: "under a queue's rate", tenants: 2, slots: 12, cfg: Config{RateCount: 20, RatePeriod: time.Second}},
	} {
		q := newQueue(t, c.cfg)
		q.setLimits(name(1), TenantLimits{Weight: 5})
		started := runBacklogs(q, c.tenants, c.slots, 3000)
		others := float64(3000-started[name(1)]) / float64(c.tenants-1)
		share := float64(started[name(1)]) / others
		t.Logf("%s: %.2f times the share", c.name, share)
		if share < 4.5 || share > 5.5 {
			t.Errorf("%s: a weight of 5 got %.2f times the share", c.name, share)
		}
	}
}

// runBacklogs starts a number of jobs, which take 50 to 150 ms, and counts them by tenant. Every tenant always has more.
func runBacklogs(q *queue, tenants, slots, total int) map[Name]int {
	type run struct {
		Delivery
		end int64
	}
	for i := range 15 * tenants {
		q.publish(Job{Tenant: name(1 + i%tenants)}, 0)
	}
	rng, started := rand.New(rand.NewPCG(1, 1)), map[Name]int{}
	var running []run
	for total > 0 {
		if len(running) < slots {
			if d := q.fetch(); d.Seq != 0 {
				tenant := q.jobs[d.Seq].Tenant
				started[tenant]++
				total--
				q.publish(Job{Tenant: tenant}, 0)
				running = append(running, run{d, q.now + int64(50*time.Millisecond) + rng.Int64N(int64(100*time.Millisecond))})
				continue
			}
		}
		q.Flush()
		q.wait(5 * time.Millisecond)
		running = slices.DeleteFunc(running, func(r run) bool {
			if r.end <= q.now {
				q.ack(r.Delivery)
			}
			return r.end <= q.now
		})
	}
	return started
}

func TestPriorityOutranksAWeight(t *testing.T) {
	t.Parallel()
	q := newQueue(t, Config{})
	q.setLimits(name(1), TenantLimits{Weight: 100})
	for range 3 {
		q.publish(Job{Tenant: name(1)}, 0)
	}
	q.fetch()
	if urgent := q.publish(Job{Tenant: name(2), Priority: 1}, 0); q.fetch().Seq != urgent {
		t.Fatal("the tenant with the weight has kept its turn against a higher priority")
	}
}

func TestRaisedRateAppliesAtOnce(t *testing.T) {
	t.Parallel()
	q := newQueue(t, Config{TenantRateCount: 1, TenantRatePeriod: time.Hour})
	for range 20 {
		q.publish(Job{Tenant: name(1)}, 0)
	}
	first := q.take()
	q.wait(2 * time.Second) // a delivery that is sent late delays a later one by a whole period
	q.MarkSent(first.ConsumerSeq, q.now)
	q.ack(first)
	q.setLimits(name(1), TenantLimits{RateCount: 5, RatePeriod: time.Second})
	for i := range 19 {
		d := q.fetch()
		if d.Seq == 0 {
			t.Fatalf("only %d jobs have started under the new rate", i)
		}
		q.ack(d)
		q.wait(210 * time.Millisecond)
	}
}
