package suite

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// queueForCrashes has a short lease, because each crash costs one. With SOAK=1 the library declares it with the defaults.
func queueForCrashes(t *testing.T) queue {
	t.Helper()
	q := newQueue(t)
	if !soak {
		q.holdfast("queue add", "--ack-wait", "5s")
	}
	return q
}

// supervise runs a worker with default options until the queue is empty, and restarts it whenever it has exited.
func (q queue) supervise(l language, tasks ...string) {
	q.t.Helper()
	limit := 2 * patience
	if soak {
		limit *= 2
	}
	var worker *program
	within(q.t, time.Now(), limit, func() error {
		left := q.state("").Messages
		if left == 0 {
			return nil
		}
		if worker == nil || worker.hasExited() {
			worker = q.launch(l)
			worker.send("work", object{"tasks": tasks})
		}
		return fmt.Errorf("%d jobs are left", left)
	})
}

// crashAndHang runs 1,000 jobs with three attempts. One kills its process, and one of the given task outlasts its timeout.
func crashAndHang(t *testing.T, l language, task string, args object) {
	q := queueForCrashes(t)
	p := q.launch(languages[0])
	options := object{"max_attempts": 3}
	p.enqueueMany("echo", 500, object{"value": 1}, options)
	p.enqueueMany("pause", 9, object{"ms": 500}, options) // these are running at the first crash
	crash := p.enqueueMany("crash", 1, object{}, options)[0]
	hang := p.enqueueMany(task, 1, args, object{"max_attempts": 3, "timeout_ms": 2000})[0]
	p.enqueueMany("echo", 489, object{"value": 1}, options)

	q.supervise(l, "echo", "pause", "crash", task)
	if dead := q.state("_DEAD").Messages; dead != 2 {
		t.Fatalf("%d dead letters, want 2:\n%s", dead, q.holdfast("queue dead"))
	}
	done := q.request("$JS.API.STREAM.INFO."+q.name+"_HISTORY", `{"subjects_filter":"done.>"}`)
	prefix := "done." + strings.ToLower(q.name)
	equal(t, "finished jobs", fmt.Sprint(decode[struct{ State struct{ Subjects object } }](t, done).State.Subjects),
		fmt.Sprint(object{prefix + ".echo": 989, prefix + ".pause": 9}))

	dead := q
	dead.name += "_DEAD"
	for seq, cause := range map[uint64]string{crash: `worker \S+ was lost`, hang: "timed out"} {
		check(t, match("the dead letter", dead.headers(q.info(seq).DeadSeq), "Holdfast-Dead-Detail: .*"+cause))
	}
}

func TestCrashAndHangHarmNoOtherJob(t *testing.T) {
	t.Parallel()
	together(t, languages, func(t *testing.T, l language) { crashAndHang(t, l, "hang", object{}) })
}

func TestCrashAndHungEventLoopHarmNoOtherJob(t *testing.T) {
	t.Parallel()
	together(t, without("go", "python"), func(t *testing.T, l language) { crashAndHang(t, l, "busy", object{"ms": hourMS}) })
}

func TestJobsOfAKilledWorkerRunTogetherAgain(t *testing.T) {
	t.Parallel()
	const jobs = 100
	together(t, libraries(), func(t *testing.T, l language) {
		q := queueForCrashes(t)
		settings := object{"tasks": list{"remote"}, "concurrency": jobs}
		killed, next := q.launch(l), q.launch(l)
		killed.work(settings)
		next.enqueueMany("remote", jobs, object{}, object{"max_attempts": 3})
		for range jobs {
			killed.nextRun()
		}
		killed.kill()
		next.work(settings)
		within(t, time.Now(), patience, func() error { return expect(len(next.runs), jobs) })
		for range jobs {
			next.nextRun().finish(nil)
		}
		q.awaitDone(jobs)
	})
}

func TestTimeoutCountsFromTheStartOfTheHandler(t *testing.T) {
	t.Parallel()
	const jobs = 10
	together(t, languages, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.launch(l)
		p.enqueueMany("busy", jobs, object{"ms": 3000}, object{"timeout_ms": 10_000, "max_attempts": 1})
		w := p.readyWork(object{"tasks": list{"busy"}})
		within(t, time.Now(), patience, func() error {
			check(t, w.healthy())
			return expect(q.state("").Messages, 0)
		})
		q.awaitDone(jobs)
		equal(t, "runs", p.busyRuns.Load(), jobs)
	})
}

func TestOutcomeLeavesBeforeTheNextHandlerBlocks(t *testing.T) {
	t.Parallel()
	together(t, without("go", "python"), func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.launch(l)
		first := p.enqueueMany("busy", 1, object{"ms": 1}, object{})[0]
		p.enqueueMany("busy", 1, object{"ms": hourMS}, object{})
		p.work(object{"tasks": list{"busy"}})
		q.await(first, "done")
	})
}

// Go has no implicit context.
func TestEachRunHasAFreshContext(t *testing.T) {
	t.Parallel()
	together(t, without("go"), func(t *testing.T, l language) {
		p := newQueue(t).launch(l)
		var jobs []job
		for i := range 10 {
			jobs = append(jobs, p.enqueue("context", i, nil))
		}
		p.work(object{"tasks": list{"context"}, "concurrency": 2})
		for _, j := range jobs {
			j.result().is(nil)
		}
	})
}

func TestFailedFiringDoesNotSuppressItsSchedule(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		q.holdfast("queue add", "--retry-base", "1h")
		p := q.launch(l)
		p.work(object{"tasks": list{"remote"}})
		p.send("schedule", object{"task": "remote", "args": object{}, "name": "sync", "pattern": "@every 2s"}).ok()
		for range 2 {
			p.nextRun().send("fail", object{"text": "the database is down"}).ok()
		}
		p.nextRun().finish(nil)
		q.holdfast("queue purge", "--force")
	})
}
