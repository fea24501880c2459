package suite

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	aheadSlots = 2
	// aheadWarmUp is the number of quick jobs after which a worker leases ahead.
	aheadWarmUp    = 100
	aheadRoundTrip = 40 * time.Millisecond
	aheadFollowers = 40
)

// untilAWorkerHasHeldJobs repeats a scenario until it reports that. A stall of the machine makes a worker pause leasing ahead.
func untilAWorkerHasHeldJobs(t *testing.T, scenario func() bool) {
	t.Helper()
	for ctx := bounded(t); !scenario(); {
		if ctx.Err() != nil {
			t.Fatal("no worker has leased ahead")
		}
	}
}

// distantWorker starts a worker whose round trips are much longer than its quick jobs, and waits until it runs a busy job.
func (q queue) distantWorker(l language) *program {
	link := sharedLink(q.t)
	link.Delay(aheadRoundTrip)
	worker := q.start(l, via(link))
	worker.work(object{"tasks": list{"echo", "busy"}, "concurrency": aheadSlots})
	for ctx := bounded(q.t); worker.busyRuns.Load() == 0; <-time.After(time.Millisecond) {
		check(q.t, ctx.Err())
	}
	return worker
}

func (q queue) consumerInfo() nats.ConsumerInfo {
	q.t.Helper()
	return decode[nats.ConsumerInfo](q.t, q.request("$JS.API.CONSUMER.INFO."+q.name+".workers", ""))
}

// leases returns the number of jobs that workers have.
func (q queue) leases() int {
	q.t.Helper()
	return q.consumerInfo().NumAckPending
}

// countReturnedJobs counts the jobs that workers give back from now on.
func (q queue) countReturnedJobs() *atomic.Int64 {
	var returned atomic.Int64
	_, err := q.nc.Subscribe("$JS.ACK."+q.name+".>", func(m *nats.Msg) {
		returned.Add(int64(bytes.Count(m.Data, []byte("+SNOOZE 0s"))))
	})
	check(q.t, err)
	return &returned
}

func TestJobsThatAKilledWorkerHeldKeepTheirAttempts(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		untilAWorkerHasHeldJobs(t, func() bool {
			q := queueForCrashes(t)
			p, quick := q.start(l), object{"value": 1}
			p.enqueueMany("echo", aheadWarmUp, quick, object{})
			p.enqueueMany("busy", aheadSlots, object{"ms": time.Hour.Milliseconds()}, object{})
			followers := p.enqueueMany("echo", aheadSlots+1, quick, object{})
			lastChances := p.enqueueMany("echo", aheadFollowers, quick, object{"max_attempts": 1})

			// The server leases the last follower only ahead, because the busy jobs have the slots. It declines the next job.
			worker := q.distantWorker(l)
			isHeld := func() bool { return q.info(followers[aheadSlots]).State == "running" }
			for since := time.Now(); !isHeld() && time.Since(since) < time.Second; {
				<-time.After(time.Millisecond)
			}
			worker.kill()
			wasHeld := isHeld()
			for _, seq := range lastChances {
				equal(t, "the state of a job with one attempt", q.info(seq).State, "ready")
			}

			p.work(object{"tasks": list{"echo"}})
			for _, seq := range append(followers, lastChances...) {
				equal(t, "attempts", q.await(seq, "done").Attempts, 1)
			}
			p.kill()
			return wasHeld
		})
	})
}

// It has a time limit, and so does not run beside the other scenarios.
func TestHeldJobsGoToAnIdleWorkerWhenHandlersBecomeSlow(t *testing.T) { //nolint:tparallel // see above
	inEachLanguage(t, func(t *testing.T, l language) {
		untilAWorkerHasHeldJobs(t, func() bool {
			q := newQueue(t)
			returned := q.countReturnedJobs()
			p := q.start(l)
			p.enqueueMany("echo", aheadWarmUp, object{"value": 1}, object{})
			slow := p.enqueueMany("busy", aheadFollowers, object{"ms": time.Hour.Milliseconds()}, object{})

			worker := q.distantWorker(l)
			hasOnlyItsSlots := func() error {
				if leases, runs := q.leases(), worker.busyRuns.Load(); leases > aheadSlots || runs > aheadSlots {
					return fmt.Errorf("a worker with %d slots has %d jobs, and runs %d", aheadSlots, leases, runs)
				}
				return nil
			}
			within(t, time.Now(), time.Second, hasOnlyItsSlots)
			throughout(t, time.Second, hasOnlyItsSlots)

			p.work(object{"tasks": list{"busy"}, "concurrency": aheadFollowers})
			equal(t, "attempts", q.await(slow[2*aheadSlots], "running").Attempts, 1)
			worker.kill()
			p.kill()
			return returned.Load() > aheadSlots
		})
	})
}

func TestAnUrgentJobGetsTheNextSlotWhenHandlersBecomeSlow(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		untilAWorkerHasHeldJobs(t, func() bool {
			q := newQueue(t)
			returned := q.countReturnedJobs()
			p := q.start(l)
			p.enqueueMany("echo", aheadWarmUp, object{"value": 1}, object{})
			p.enqueueMany("remote", aheadFollowers, object{"value": 1}, object{})

			link := sharedLink(t)
			link.Delay(aheadRoundTrip)
			worker := q.start(l, via(link))
			worker.work(object{"tasks": list{"echo", "remote"}, "concurrency": aheadSlots})
			slow := worker.nextRun()
			worker.nextRun()
			urgent := p.enqueue("remote", 1, object{"priority": "high"})
			eventually(t, func() error {
				if leases := q.leases(); leases > aheadSlots {
					return fmt.Errorf("a worker with %d slots has %d jobs", aheadSlots, leases)
				}
				return nil
			})

			slow.finish(nil)
			equal(t, "the job that gets the free slot", worker.nextRun().Seq, urgent.Seq)
			worker.kill()
			p.kill()
			return returned.Load() > aheadSlots
		})
	})
}
