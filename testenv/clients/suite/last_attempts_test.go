package suite

import (
	"syscall"
	"testing"
)

func TestLastAttemptsOutlastAFrozenWorker(t *testing.T) {
	t.Parallel()
	const jobs = 20
	inEachLanguage(t, func(t *testing.T, l language) {
		q := queueForCrashes(t)
		producer, frozen := q.launch(l), q.worker(l, object{"tasks": list{"busy", "remote"}})
		enqueue := func(count int) { producer.enqueueMany("busy", count, object{"ms": 0}, object{"max_attempts": 1}) }
		enqueue(1)
		q.awaitDone(1)
		eventually(t, func() error { return expect(q.consumerInfo().NumWaiting > 0, true) })
		freeze(t, frozen.cmd.Process.Pid)
		enqueue(jobs)
		eventually(t, func() error { return expect(q.leases() > 0, true) })
		healthy := q.worker(l, object{"tasks": list{"busy"}})
		q.awaitDone(1 + jobs)
		healthy.kill()

		frozen.signal(syscall.SIGCONT)
		producer.enqueue("remote", nil, nil) // it arrives behind the jobs that the worker had not read
		frozen.nextRun()
		equal(t, "the jobs that the frozen worker has run", frozen.busyRuns.Load(), 1)
	})
}
