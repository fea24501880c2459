package suite

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/proxy"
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
	const maxStarts = 20
	for range maxStarts {
		worker := q.start(l)
		worker.send("work", object{"tasks": tasks})
		within(q.t, time.Now(), 2*patience, func() error {
			if left := q.state("").Messages; left > 0 && !worker.hasExited() {
				return fmt.Errorf("%d jobs are left", left)
			}
			return nil
		})
		if q.state("").Messages == 0 {
			return
		}
	}
	q.t.Fatalf("%d jobs are left after %d starts of the worker", q.state("").Messages, maxStarts)
}

// crashAndHang runs 1,000 jobs. One kills its process, and one of the given task outlasts its timeout.
func crashAndHang(t *testing.T, l language, attempts int, task string, args object) {
	q := queueForCrashes(t)
	p := q.start(languages[0])
	options := object{"max_attempts": attempts}
	p.enqueueMany("echo", 500, object{"value": 1}, options)
	p.enqueueMany("pause", 9, object{"ms": 500}, options) // these are running at the first crash
	crash := p.enqueueMany("crash", 1, object{}, options)[0]
	hang := p.enqueueMany(task, 1, args, object{"max_attempts": attempts, "timeout_ms": 2000})[0]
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
	together(t, languages, func(t *testing.T, l language) { crashAndHang(t, l, 3, "hang", object{}) })
}

func TestCrashAndHungEventLoopHarmNoOtherJob(t *testing.T) {
	t.Parallel()
	attempts := 2 // each takes over 20 s, and a new process
	if soak {
		attempts = 3
	}
	together(t, without("go", "python"), func(t *testing.T, l language) {
		crashAndHang(t, l, attempts, "busy", object{"ms": hourMS})
	})
}

func TestHungEventLoopFailsBothProbes(t *testing.T) {
	t.Parallel()
	together(t, without("go", "python"), func(t *testing.T, l language) {
		q := newQueue(t)
		producer, w := q.launch(languages[0]), q.launch(l).readyWork(object{"tasks": list{"busy"}})
		producer.enqueueMany("busy", 1, object{"ms": hourMS}, object{"timeout_ms": 2000, "max_attempts": 1})
		const cause = "event loop is blocked"
		within(t, time.Now(), readinessLimit, func() error {
			return errors.Join(w.unready(cause), w.probe("/livez", http.StatusServiceUnavailable, cause))
		})
	})
}

func TestJobsOfAKilledWorkerRunTogetherAgain(t *testing.T) {
	t.Parallel()
	const jobs = 100
	together(t, oneLibrary(), func(t *testing.T, l language) {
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

// The server recognizes each worker after its reconnect, and so knows that the delivery has not reached it.
func TestDeliveryLostInAnElectionUsesNoAttempt(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	link := proxy.Start(t, c.Nodes[0].Client)
	var queues []queue
	var workers []*program
	for _, l := range libraries() {
		q := newQueueOn(t, c)
		q.holdfast("queue add", "--ack-wait", "12s")
		queues, workers = append(queues, q), append(workers, q.start(l, via(link)))
	}
	// All are connected before any pulls, so that no pull is about to expire at the freeze.
	for _, p := range workers {
		p.send("info", object{"seq": 1}).fails("unknown_job")
	}
	for _, p := range workers {
		p.work(object{"tasks": list{"echo"}})
	}
	for _, q := range queues {
		eventually(t, func() error {
			return match("the workers", string(q.request("$JS.API.JOB.WORKERS."+q.name, "{}")), `"free":10`)
		})
	}
	link.Freeze()
	for _, q := range queues {
		_, err := q.nc.RequestMsg(&nats.Msg{
			Subject: strings.ToLower(q.name) + ".echo", Header: nats.Header{"Holdfast-Max-Attempts": {"1"}}, Data: []byte("{}"),
		}, patience)
		check(t, err)
	}
	for _, q := range queues {
		q.await(1, "running")
	}
	check(t, leaderOf(t, c).Kill())
	link.Redirect(followerOf(t, c).Client)
	link.Thaw()
	for _, q := range queues {
		q.awaitDone(1)
	}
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
	together(t, oneLibrary(), func(t *testing.T, l language) {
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
