package jobs

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func site(n int) Name { return NewLimitID("sites", "site").Value(fmt.Sprint(n)) }

// newLimitedQueue gives every value the same allowance.
func newLimitedQueue(t *testing.T, cfg Config, allowance *TenantLimits) *queue {
	q := newQueue(t, cfg)
	q.values = &allowances{of: func(Name) TenantLimits { return *allowance }}
	q.Scheduler = Create(q.env(), q.settings, 0)
	return q
}

func (q *queue) fetchLimited() Delivery {
	d, _ := q.startLimited(func(*Job) bool { return false })
	return d
}

func TestABlockedValueIsPassedInOneStep(t *testing.T) {
	t.Parallel()
	costBehind := func(backlog int) cost {
		q := newLimitedQueue(t, Config{}, &TenantLimits{MaxRunning: 1})
		for range backlog {
			q.publish(Job{Value: site(0)}, 0)
		}
		q.fetchLimited()
		free := q.publish(Job{Value: site(1)}, 0)
		return q.measure(func() {
			if d := q.fetchLimited(); d.Seq != free {
				t.Fatalf("started job %d, want %d", d.Seq, free)
			}
		})
	}
	if few, many := costBehind(10), costBehind(2000); few.gets != many.gets || few.seeks != many.seeks || few.writes != many.writes {
		t.Errorf("a delivery costs %+v behind 10 jobs, and %+v behind 2,000", few, many)
	}
}

func TestOnlyTheLaterJobsOfAValueFormALineInACrowdedLane(t *testing.T) {
	t.Parallel()
	q := newLimitedQueue(t, Config{}, &TenantLimits{MaxRunning: 1})
	for i := range crowdedLane + 100 {
		q.publish(Job{Value: site(i)}, 0)
	}
	for range 50 {
		q.publish(Job{Value: site(crowdedLane)}, 0)
	}
	if q.gates.jobs != crowdedLane+50 {
		t.Errorf("%d jobs are in lines", q.gates.jobs)
	}
	for seq := range uint64(crowdedLane + 100) {
		if d := q.fetchLimited(); d.Seq != seq+1 {
			t.Fatalf("started job %d, want %d", d.Seq, seq+1)
		}
	}
	if d := q.fetchLimited(); d.Seq != 0 {
		t.Errorf("job %d started beside another of its value", d.Seq)
	}
}

func TestTenantsTakeTurnsWithinAValue(t *testing.T) {
	t.Parallel()
	q := newLimitedQueue(t, Config{}, &TenantLimits{MaxRunning: 1})
	q.limits = map[Name]TenantLimits{name(1): {Weight: 5}}
	for i := range 30 {
		q.publish(Job{Tenant: name(1 + i/10), Value: site(0)}, 0)
	}
	var order []byte
	for range 9 {
		d := q.fetchLimited()
		order = append(order, q.jobs[d.Seq].Tenant[0])
		if other := q.fetchLimited(); other.Seq != 0 {
			t.Fatalf("job %d started beside job %d", other.Seq, d.Seq)
		}
		q.failOver()
		q.wait(time.Second)
		q.ack(d)
	}
	if !slices.Equal(order, []byte{1, 2, 3, 1, 2, 3, 1, 2, 3}) {
		t.Errorf("the tenants ran in the order %v", order)
	}
}

func TestAFirstLimitOnABacklogLeavesOtherTenantsTheirTurns(t *testing.T) {
	t.Parallel()
	q := newLimitedQueue(t, Config{}, &TenantLimits{Paused: true})
	for range 1000 {
		q.jobs[q.publish(Job{Tenant: name(1)}, 0)].Value = site(0)
	}
	other := q.publish(Job{Tenant: name(2)}, 0)
	q.ValuesReassigned(q.now)
	if d := q.fetchLimited(); d.Seq != other || q.gates.jobs != 1 {
		t.Errorf("job %d started after %d moves", d.Seq, q.gates.jobs)
	}
}

func TestTheCensusCountsOnlyWhatALimitAllows(t *testing.T) {
	t.Parallel()
	allowance := &TenantLimits{MaxRunning: 3}
	q := newLimitedQueue(t, Config{}, allowance)
	want := func(startable uint64, overdue bool) {
		t.Helper()
		if got, since := q.Census().Startable(q.now), q.Census().ReadySince(q.now); got != startable || (since != 0) != overdue {
			t.Fatalf("Startable = %d and ReadySince = %d", got, since)
		}
	}
	for range 100 {
		q.publish(Job{Value: site(0)}, 0)
	}
	want(3, true)
	first := q.fetchLimited()
	q.fetchLimited()
	q.fetchLimited()
	want(0, false)
	if got := q.LimitLoad(LimitOf(site(0))); got != (jsapi.LimitLoad{Running: 3, Waiting: 97}) {
		t.Errorf("LimitLoad = %+v", got)
	}
	q.ack(first)
	want(1, true) // no worker asks, so the line is still at its gate
	allowance.MaxRunning = 50
	q.LimitsChanged(q.now)
	q.wait(0)
	want(48, true)
	q.HoldValue(site(0), "", time.Minute, q.now)
	want(0, false)
	q.wait(time.Minute)
	want(50, true) // the leases have expired
}

func TestALimitedJobIsNotLeasedAhead(t *testing.T) {
	t.Parallel()
	q := newLimitedQueue(t, Config{}, &TenantLimits{})
	q.pulls = &fakePulls{waiting: []uint64{1}}
	q.failOver()
	q.publish(Job{Value: site(0)}, 0)
	for range 2 * deepBacklog {
		q.publish(Job{}, 0)
	}
	for _, want := range []bool{false, true} {
		d, _ := q.Peek(q.now)
		if got := q.MayLeaseAhead(q.jobs[d.Seq]); got != want {
			t.Fatalf("MayLeaseAhead of job %d = %t", d.Seq, got)
		}
		q.Take(q.jobs[d.Seq], q.now)
	}
}

func TestValuesHaveTheirOwnCapOnHolds(t *testing.T) {
	t.Parallel()
	q := newLimitedQueue(t, Config{}, &TenantLimits{})
	q.HoldTenant(name(1), "", time.Second, q.now)
	for i := range MaxHeldValues + 1 {
		if bound, _ := q.ValueBound(site(0), q.now); i > 0 && bound != jsapi.BoundHold {
			t.Fatalf("the first hold has ended beside %d", i)
		}
		q.HoldValue(site(i), "", time.Minute+time.Duration(i), q.now)
	}
	if bound, _ := q.ValueBound(site(0), q.now); bound != "" || q.TenantHeldUntil(name(1)) == 0 {
		t.Errorf("the first value has the bound %q, and the tenant is held until %d", bound, q.TenantHeldUntil(name(1)))
	}
}
