package jobs

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
)

// sendTimes runs jobs of one tenant as fast as the rates allow, and returns when each was sent. The deliveries of a turn
// are sent together after the time that commit returns, and between follows that.
func sendTimes(q *queue, jobs int, commit func() time.Duration, between func()) (times []int64) {
	for range jobs {
		q.publish(Job{Tenant: name(1)}, 0)
	}
	for len(times) < jobs {
		var turn []Delivery
		for end := q.now + int64(commit()); ; q.wait(time.Duration(min(q.ReadyAt(), end) - q.now)) {
			for d := q.take(); d.Seq != 0; d = q.take() {
				turn = append(turn, d)
			}
			if q.now == end {
				break
			}
		}
		q.MarkSent(q.leases.deliveredConsumer, q.now)
		for _, d := range turn {
			times = append(times, q.now)
			q.ack(d)
		}
		if between(); len(times) < jobs {
			q.wait(time.Duration(max(q.ReadyAt()-q.now, 0)))
		}
	}
	return times
}

func eachRate(f func(cfg Config, count int, period time.Duration)) {
	for count, period := range map[int]time.Duration{1: time.Second, 7: time.Minute, 10: time.Second, 100: time.Second, 700: time.Second} {
		f(Config{RateCount: count, RatePeriod: period}, count, period)
		f(Config{TenantRateCount: count, TenantRatePeriod: period}, count, period)
	}
}

func TestNoPeriodHasMoreDeliveriesThanItsRateAndBurst(t *testing.T) {
	t.Parallel()
	for _, burst := range []int{1, 5, 80} {
		checkPeriods(t, burst)
	}
}

func checkPeriods(t *testing.T, burst int) {
	rng := rand.New(rand.NewPCG(testseed.Pick(t), 1))
	eachRate(func(cfg Config, count int, period time.Duration) {
		cfg.AckWait, cfg.Burst, cfg.TenantBurst = time.Hour, burst, burst
		count += burst - 1
		q := newQueue(t, cfg)
		sometimes := func() bool { return rng.IntN(count+3) == 0 }
		var stalled int64
		times := sendTimes(q, 3*count+50, func() (stall time.Duration) {
			if sometimes() {
				stall = pick(rng, 20*time.Millisecond, 400*time.Millisecond, 2*period)
				stalled = q.now + int64(stall)
			}
			return stall
		}, func() {
			switch event := rng.IntN(count + 3); {
			case event == 0:
				q.wait(pick(rng, 30*time.Millisecond, 90*time.Millisecond, 3*period))
			case event == 1:
				q.Configure(q.settings)
			case event == 2 && q.now-stalled > int64(period): // a new leader does not know of a stalled commit
				q.failOver()
			}
		})
		for i, at := range times[count:] {
			if gap := time.Duration(at - times[i]); gap <= period {
				t.Fatalf("%+v: %d deliveries within %v", cfg, count+1, gap)
			}
		}
		q.wait(time.Hour)
		if len(q.rates.tenants.counters) > 0 {
			t.Errorf("%+v: an idle tenant has a window", cfg)
		}
		q.wantDrained()
	})
}

func TestSlowCommitsAndLateTimersLeaveTheRateCloseToItsSetting(t *testing.T) {
	t.Parallel()
	eachRate(func(cfg Config, count int, period time.Duration) {
		const periods = 5
		q := newQueue(t, cfg)
		times := sendTimes(q, periods*count+1, func() time.Duration { return 15 * time.Millisecond }, func() { q.wait(5 * time.Millisecond) })
		if took := time.Duration(times[periods*count] - times[0]); took > periods*period*105/100 {
			t.Errorf("%+v: %d periods took %v", cfg, periods, took)
		}
	})
}

func TestMarkUnstartedFreesOnlyTheLatestSlot(t *testing.T) {
	t.Parallel()
	for _, cfg := range []Config{{RateCount: 1, RatePeriod: time.Hour}, {TenantRateCount: 1, TenantRatePeriod: time.Hour}} {
		cfg.AckWait = 24 * time.Hour
		q := newQueue(t, cfg)
		for range 3 {
			q.publish(Job{Tenant: name(1)}, 0)
		}
		takeAndSendLate := func() Delivery {
			d := q.take()
			q.wait(time.Minute)
			q.MarkSent(q.leases.deliveredConsumer, q.now)
			return d
		}
		older := takeAndSendLate()
		q.wait(2 * time.Hour)
		latest := takeAndSendLate()
		q.MarkUnstarted(older.Seq, older.ConsumerSeq, q.now)
		if d := q.take(); d.Seq != 0 {
			t.Errorf("%+v: the refund of an older slot let job %d run", cfg, d.Seq)
		}
		q.MarkUnstarted(latest.Seq, latest.ConsumerSeq, q.now)
		if d := q.take(); d.Seq != 3 {
			t.Errorf("%+v: after the refund of the latest slot, got job %d, want 3", cfg, d.Seq)
		}
	}
}

func TestRefundsNeverLetMoreThanTheBurstStartAtOnce(t *testing.T) {
	t.Parallel()
	for _, cfg := range []Config{{RateCount: 100, RatePeriod: time.Hour}, {TenantRateCount: 100, TenantRatePeriod: time.Hour}} {
		cfg.AckWait, cfg.Burst, cfg.TenantBurst = 24*time.Hour, 3, 3
		q := newQueue(t, cfg)
		for range 20 {
			q.publish(Job{Tenant: name(1)}, 0)
		}
		giveBack := func(deliveries ...Delivery) {
			for _, d := range deliveries {
				q.Return(d.Seq, d.ConsumerSeq, q.now)
			}
		}
		giveBack(q.fetch(), q.fetch(), q.fetch())
		q.runAll(3)
		q.wait(time.Hour)
		old := []Delivery{q.fetch(), q.fetch(), q.fetch()}
		q.wait(time.Hour)
		q.runAll(3)
		giveBack(old...)
		q.runAll(0)
	}
}
