package suite

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestOutcomes(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		q.holdfast("queue add", "--retry-base", "0s")
		p := q.worker(l)
		j := p.enqueue("remote", nil, nil)
		p.attempt(1).send("fail", object{"text": "first\nfailure"}).ok()
		p.attempt(2).send("panic", object{"text": "out of bounds"}).ok()
		p.attempt(3).send("snooze", object{"ms": 10}).ok()
		r := p.attempt(3)
		r.send("progress", object{"text": "page 3"}).ok()
		eventually(t, func() error { return expect(q.info(j.Seq).Progress, "page 3") })
		r.send("fail", object{"text": "busy", "retry_ms": hourMS}).ok()
		if info := q.await(j.Seq, "delayed"); info.Due.Sub(info.Published) < time.Hour {
			t.Errorf("the retry is due at %v, want in an hour", info.Due)
		}
		j.send("run_now").ok()
		p.attempt(4).finish("at last")
		j.result().is("at last")
		errors := q.info(j.Seq).Errors
		equal(t, "errors", len(errors), 3)
		contains(t, errors[0].Text, "first\nfailure")
		contains(t, errors[1].Text, "out of bounds")
		contains(t, errors[2].Text, "busy")
		contains(t, p.logged(), "failure", "out of bounds")

		exhausted := p.enqueue("remote", nil, object{"max_attempts": 1})
		p.attempt(1).send("fail", object{"text": "the only attempt " + strings.Repeat("é", 20_000)}).ok()
		exhausted.result().fails("dead", "the only attempt")
	})
}

func TestJobsThatCannotSucceedBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.worker(l)
		p.send("enqueue", object{"task": "double", "args": object{"number": "seven"}, "options": object{}}).job().
			result().fails("dead", "number")
		notJSON, err := q.nc.Request(strings.ToLower(q.name)+".echo", []byte("{plain text"), patience)
		check(t, err)
		p.send("result", object{"seq": decode[job](t, notJSON.Data).Seq}).fails("dead")

		q = newQueue(t)
		p = q.worker(l, asWorkflow)
		for _, value := range unstorable {
			j := p.enqueue("remote", nil, nil)
			p.attempt(1).send("step", object{"name": "render"}, value)
			j.result().fails("dead", "render")
		}

		j := p.enqueue("remote", nil, nil)
		r := p.attempt(1)
		r.runStep("twice", 1)
		r.send("step", object{"name": "twice", "value": 2})
		eventually(t, func() error { return expect(len(q.info(j.Seq).Errors) > 0, true) })
		contains(t, q.info(j.Seq).Errors[0].Text, "twice")
	})
}

func TestUnknownTaskIsPutOff(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		old := q.worker(l, object{"tasks": list{"double"}})
		p := q.start(l)
		j := p.enqueue("echo", "new task", object{"max_attempts": 1})
		q.await(j.Seq, "delayed")
		eventually(t, func() error { return expect(strings.Contains(old.logged(), "echo"), true) })
		old.signal(syscall.SIGTERM)
		<-old.exited
		p.work()
		j.send("run_now").ok()
		j.result().is("new task")
	})
}

func TestServicesShareAQueue(t *testing.T) {
	t.Parallel()
	for i, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			q := newQueue(t)
			p := q.start(l)
			early := p.enqueue("echo", "stored before its service started", nil)
			q.worker(languages[(i+1)%len(languages)], object{"service": "echoes", "tasks": list{"echo"}})
			early.result().is("stored before its service started")
			equal(t, "the consumer", q.info(early.Seq).Consumer, "echoes")

			p.work(asWorkflow, object{"tasks": list{"remote"}})
			p.newScript(nil).do("map", echoes(20)).is(numbers(20))
		})
	}
}

func TestBlockingHandlerKeepsItsLease(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		const lease = 3 * time.Second
		q := newQueue(t)
		q.holdfast("queue add", "--ack-wait", lease.String())
		worker, p := q.worker(l), q.start(l)
		first := p.enqueue("remote", nil, object{"max_attempts": 1})
		r := worker.attempt(1)
		blocked := r.send("block", object{"ms": (3 * lease).Milliseconds()})
		second := p.enqueue("remote", nil, object{"max_attempts": 1})
		blocked.ok()
		r.finish(1)
		worker.attempt(1).finish(2)
		first.result().is(1)
		second.result().is(2)
		for _, j := range []job{first, second} {
			equal(t, "expired leases", len(q.info(j.Seq).Errors), 0)
		}
	})
}

// It has a time limit, and so does not run beside the other scenarios.
func TestCancelAndTimeoutReachTheHandler(t *testing.T) { //nolint:tparallel // see above
	inEachLanguage(t, func(t *testing.T, l language) {
		const limit = 6 * time.Second
		q := newQueue(t)
		p := q.worker(l)
		cancelled := p.enqueue("remote", nil, nil)
		stopped := p.attempt(1).send("await_stop")
		timedOut := p.enqueue("remote", nil, object{"timeout_ms": 1000, "max_attempts": 1})
		expired := p.attempt(1).send("await_stop")
		cancelled.send("cancel").ok()
		since := time.Now()
		stopped.wait()
		expired.wait()
		if took := time.Since(since); took > limit {
			t.Errorf("the handlers were stopped after %v, want within %v", took, limit)
		}
		cancelled.result().fails("cancelled")
		timedOut.result().fails("dead")
	})
}

func TestDeploysStrandNothingAndUseNoAttempt(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		const deploys, quickJobs = 20, 50
		q := newQueue(t)
		p := q.start(l)
		long := p.enqueue("remote", nil, object{"max_attempts": 1, "priority": "high"})
		quick := make(list, quickJobs)
		for i := range quick {
			quick[i] = object{"args": object{"value": i}, "options": object{"max_attempts": 1}}
		}
		for range deploys {
			worker := q.start(l)
			stopped := worker.work(object{"grace_ms": 100})
			worker.attempt(1).send("await_stop")
			enqueued := p.send("enqueue_many", object{"task": "echo", "jobs": quick})
			worker.signal(syscall.SIGTERM)
			stopped.ok()
			<-worker.exited
			equal(t, "the exit code", worker.cmd.ProcessState.ExitCode(), 0)
			enqueued.ok()
		}
		p.work()
		p.attempt(1).finish("done")
		long.result().is("done")
		// A stranded job has used its only attempt, and ends as a dead letter.
		eventually(t, func() error { return expect(q.state("").Messages, 0) })
		equal(t, "dead letters and records", fmt.Sprint(q.state("_DEAD").Messages, q.state("_HISTORY").Messages),
			fmt.Sprint(0, deploys*quickJobs+1))
	})
}
