package jobs

import (
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// holdTenants gives the tenants from 1 to count a job and a hold.
func (q *queue) holdTenants(count int) {
	for i := 1; i <= count; i++ {
		q.HoldTenant(name(i), strconv.Itoa(i), time.Minute+time.Duration(i)*time.Second, q.now)
		q.publish(Job{Tenant: name(i), Priority: uint8(i % priorities)}, 0)
	}
}

// runAll finishes the jobs that can start now, and checks their number.
func (q *queue) runAll(want int) {
	q.t.Helper()
	ran := 0
	for d := q.fetch(); d.Seq != 0; d = q.fetch() {
		q.ack(d)
		ran++
	}
	if ran != want {
		q.t.Fatalf("%+v: %d jobs ran, want %d", q.settings, ran, want)
	}
}

func TestHeldTenantsCostTheOthersNoRowsAndAreListedInPart(t *testing.T) {
	t.Parallel()
	costBeside := func(held int) cost {
		q := newQueue(t, Config{})
		q.holdTenants(held)
		holds := q.DescribeHolds(q.now)
		if holds.TenantCount != held || len(holds.Tenants) != maxListedHolds || holds.Tenants[0].Tenant != strconv.Itoa(held) {
			t.Errorf("%d holds are described as %+v", held, holds)
		}
		return q.measure(func() {
			for range 10 {
				q.publish(Job{}, 0)
				q.runAll(1)
				q.wait(time.Second)
			}
		})
	}
	if few, many := costBeside(30), costBeside(1000); many.total() > few.total() {
		t.Errorf("other jobs cost %+v beside 1000 held tenants, and %+v beside 30", many, few)
	}
}

func TestLiftingManyHoldsTakesStepsThatTheNextLeaderContinues(t *testing.T) {
	t.Parallel()
	const tenants = 3 * MaxStep
	q := newQueue(t, Config{})
	q.holdTenants(tenants)
	if c := q.measure(q.LiftHolds); c.total() > 2 || q.DescribeHolds(q.now) != nil {
		t.Errorf("the lift costs %+v, and leaves %+v", c, q.DescribeHolds(q.now))
	}
	q.HoldTenant(name(7), "7", time.Second, q.now) // shorter than its lifted hold
	q.ProcessDue(nil, q.now)
	q.runAll(MaxStep)
	q.failOver()
	q.wait(0)
	q.runAll(tenants - MaxStep - 1)
	q.wait(time.Second)
	q.runAll(1)
	q.wantDrained()
}

func TestAHoldBeyondTheLimitReplacesTheFirstToEnd(t *testing.T) {
	t.Parallel()
	q := newQueue(t, Config{})
	q.holdTenants(1)
	for i := range MaxHeldTenants { // in the order of their keys, which memRows stores fastest
		q.HoldTenant(Name{0xff, byte(i >> 16), byte(i >> 8), byte(i)}, "", time.Hour, q.now)
	}
	if holds := q.DescribeHolds(q.now); holds.TenantCount != MaxHeldTenants || !q.AtHoldLimit() {
		t.Errorf("the holds are %+v", holds)
	}
	q.runAll(1)
}

func TestACorruptHoldIsLifted(t *testing.T) {
	t.Parallel()
	q := newQueue(t, Config{})
	q.holdTenants(1)
	q.Flush()
	q.rows.Put(q.Scheduler.rows.nameKey(rowkind.Hold, name(1)), nil)
	q.reload()
	q.wait(0)
	q.runAll(1)
	q.wantDrained()
}
