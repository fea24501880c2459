package suite

import (
	"fmt"
	"syscall"
	"testing"
	"time"
)

const (
	frozenLease = 2 * time.Second
	frozenKeys  = 100
)

// outlastFreeze lets another worker finish all jobs, and wakes the frozen one after two leases. It returns how many jobs that
// one starts from then on. Other workers have finished each of them, and the later jobs of its key.
func (q queue) outlastFreeze(worker *program, since time.Time, jobs uint64) (repeats int64) {
	q.t.Helper()
	other := q.worker(worker.language, object{"tasks": list{"busy"}, "concurrency": frozenKeys})
	q.awaitDone(jobs)
	other.kill()
	<-time.After(time.Until(since.Add(2 * frozenLease)))
	before := worker.busyRuns.Load()
	worker.signal(syscall.SIGCONT)

	// This job arrives behind those that the worker had not read.
	worker.enqueue("remote", nil, nil)
	worker.nextRun()
	return worker.busyRuns.Load() - before
}

// enqueueKeyed stores quick jobs, in which the keys take turns.
func (p *program) enqueueKeyed(count int) {
	p.t.Helper()
	var jobs list
	for i := range count {
		jobs = append(jobs, object{"args": object{"ms": 0}, "options": object{"key": fmt.Sprint(i % frozenKeys)}})
	}
	p.send("enqueue_many", object{"task": "busy", "jobs": jobs, "strict": true}).ok()
}

func TestFrozenWorkerRepeatsOnlyTheJobsThatHadASlot(t *testing.T) {
	t.Parallel()
	settings := object{"tasks": list{"busy", "remote"}, "concurrency": aheadSlots}
	open := func(t *testing.T) queue {
		q := newQueue(t)
		q.holdfast("queue add", "--ack-wait", frozenLease.String())
		return q
	}
	inEachLanguage(t, func(t *testing.T, l language) {
		t.Run("while it leases ahead", func(t *testing.T) {
			untilAWorkerHasHeldJobs(t, func() bool {
				const jobs = 10 * frozenKeys
				q, link := open(t), sharedLink(t)
				link.Delay(aheadRoundTrip)
				worker := q.start(l, via(link))
				worker.enqueueKeyed(jobs)
				worker.work(settings)
				for ctx := bounded(t); worker.busyRuns.Load() < aheadWarmUp; <-time.After(time.Millisecond) {
					check(t, ctx.Err())
				}

				// The link holds back the next delivery, so the worker reads it only after the freeze.
				link.Freeze()
				<-time.After(2 * aheadRoundTrip)
				freeze(t, worker.cmd.Process.Pid)
				since, leases := time.Now(), q.leases()
				link.Thaw()
				if repeats := q.outlastFreeze(worker, since, jobs); repeats > aheadSlots {
					t.Fatalf("a worker with %d slots has repeated %d of its %d jobs", aheadSlots, repeats, leases)
				}
				worker.kill()
				return leases > 2*aheadSlots
			})
		})
		for earlierJobs, name := range []string{"just after its start", "while it is idle"} {
			t.Run(name, func(t *testing.T) {
				q := open(t)
				producer, worker := q.launch(l), q.worker(l, settings)
				if earlierJobs > 0 {
					producer.enqueueKeyed(1)
					q.awaitDone(1)
				}
				eventually(t, func() error { return expect(q.consumerInfo().NumWaiting > 0, true) })
				freeze(t, worker.cmd.Process.Pid)
				since := time.Now()
				producer.enqueueKeyed(2 * frozenKeys)
				eventually(t, func() error { return expect(q.leases() > 0, true) })
				repeats := q.outlastFreeze(worker, since, uint64(earlierJobs+2*frozenKeys))
				equal(t, "jobs that started after a later job of their key", repeats, 0)
			})
		}
	})
}
