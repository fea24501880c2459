package jobs

import (
	"testing"
	"time"
)

func TestTenantRateLimitsATenantThatPublishesOneJobAtATime(t *testing.T) {
	t.Parallel()
	q := newQueue(t, Config{TenantRateCount: 1, TenantRatePeriod: time.Minute})
	for i := range 20 {
		seq := q.publish(Job{Tenant: name(1), Priority: uint8(i % priorities)}, 0)
		if i > 0 {
			q.failOver()
			if q.wait(time.Minute); q.fetch().Seq != 0 {
				t.Fatalf("job %d came early", seq)
			}
			q.wait(time.Second)
		}
		d := q.fetch()
		if d.Seq != seq {
			t.Fatalf("delivered %d, want %d", d.Seq, seq)
		}
		q.ack(d)
	}
	q.wait(2 * time.Minute)
	q.wantDrained()
}

func TestThrottledTenantsStayOutOfMemoryAndFollowANewRate(t *testing.T) {
	t.Parallel()
	const tenants = 5 * MaxStep
	q := newQueue(t, Config{TenantRateCount: 1, TenantRatePeriod: 24 * time.Hour})
	for i := range 3 * tenants {
		q.publish(Job{Tenant: name(i / 3), Priority: uint8(i % 3)}, 0)
	}
	wantRound := func() {
		t.Helper()
		n := 0
		for d := q.fetch(); d.Seq != 0; d = q.fetch() {
			q.ack(d)
			n++
		}
		q.Flush()
		if n != tenants || len(q.lanes.byID)+len(q.lanes.tenants) != 0 {
			t.Fatalf("%d jobs ran and left %d lanes in memory, want %d and none", n, len(q.lanes.byID), tenants)
		}
	}
	wantRound()
	q.settings.TenantRatePeriod = time.Second
	q.Configure(q.settings)
	q.ProcessDue(nil, q.now) // the next leader converts the rest
	q.failOver()
	q.wait(2 * time.Second)
	wantRound()
	q.settings.TenantRateCount = 0
	q.Configure(q.settings)
	q.wait(0)
	wantRound()
	q.wantDrained()
}
