package suite

import (
	"strings"
	"syscall"
	"testing"
)

// The languages take each fault together, so that they share the cluster and the waits for expired leases.
func TestSavedStepsNeverRepeat(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	type order struct {
		queue
		l      language
		job    job
		worker *program
		run    run
	}
	var orders []*order
	for _, l := range languages {
		q := newQueueOn(t, c)
		q.holdfast("queue add", "--ack-wait", "3s", "--retry-base", "0s")
		orders = append(orders, &order{queue: q, l: l, job: q.start(l).enqueue("remote", nil, nil)})
	}
	each := func(action func(*order)) {
		for _, o := range orders {
			action(o)
		}
	}
	var saved []string
	valueOf := func(step string) object { return object{"step": step, "text": "é\n"} }
	resume := func(o *order) {
		o.run = o.worker.nextRun()
		for _, step := range saved {
			o.run.savedStep(step, valueOf(step))
		}
	}
	replaceWorkers := func() {
		each(func(o *order) { o.worker = o.queue.worker(o.l, asWorkflow) })
		each(resume)
	}
	runStep := func(step string) {
		each(func(o *order) { o.run.runStep(step, valueOf(step)) })
		saved = append(saved, step)
	}

	for _, step := range []string{"reserve", "charge", "pack"} {
		replaceWorkers()
		runStep(step)
		each(func(o *order) { o.worker.kill() })
	}

	replaceWorkers()
	var stale []run
	each(func(o *order) {
		freeze(t, o.worker.cmd.Process.Pid)
		stale = append(stale, o.run)
	})
	replaceWorkers()
	runStep("label")
	for _, r := range stale {
		r.p.signal(syscall.SIGCONT)
		step := r.send("step", object{"name": "label", "value": "stale"})
		if r.p.name == "js" { // a run that is over gets no further outcome
			r.p.awaitLog("the job's lease")
		} else {
			step.fails("")
		}
		r.p.kill()
	}

	check(t, leaderOf(t, c).Kill())
	runStep("ship")
	each(func(o *order) { o.run.send("permanent", object{"text": "address unknown"}).ok() })
	each(func(o *order) { o.redrive(1) })
	each(resume)
	each(func(o *order) {
		steps := decode[struct{ Steps []string }](t, o.job.send("info").ok()).Steps
		equal(t, "the steps in the job's info", strings.Join(steps, " "), strings.Join(saved, " "))
		o.run.finish("delivered")
		o.job.result().is("delivered")
	})
}

// queueWithSmallHistory forgets a job soon after its end.
func queueWithSmallHistory(t *testing.T) queue {
	t.Helper()
	q := newQueue(t)
	q.holdfast("queue add", "--history-max-msgs", "40")
	return q
}

func TestSleepsAndSignals(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := queueWithSmallHistory(t)
		p := q.start(l)
		s := p.newScript(object{"max_attempts": 1})
		s.job.deliver("signal", "before", object{"by": "Ada"})
		s.job.send("signal", object{"name": "before", "value": "twice"}).ok()
		p.work(asWorkflow)

		s.do("wait_for", forAnHour("before")).is(arrived(object{"by": "Ada"}))
		s.suspend(q, "wait_for", forAnHour("during"))
		s.job.deliver("signal", "during", nil)
		s.do("wait_for", forAnHour("during")).is(arrived(nil))
		s.do("wait_for", object{"name": "after", "ms": 50}).is(object{"received": false, "value": nil})
		s.job.send("signal", object{"name": "after", "value": "too late"}).ok()

		// A handler that catches the suspension is suspended all the same.
		r := s.replay()
		r.send("sleep", forAnHour("nap"), object{"catch": true})
		r.send("return", object{"value": "too early"})
		q.await(s.job.Seq, "delayed")
		s.job.send("run_now").ok()
		s.moveTo(p)
		s.do("sleep", forAnHour("nap")).ok()
		s.finish()
	})
}

func TestMap(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := queueWithSmallHistory(t)
		p := q.worker(l, asWorkflow, object{"concurrency": 50})
		for _, size := range []int{0, 1, 10_000} {
			s := p.newScript(object{"max_attempts": 1})
			s.do("map", echoes(size)).is(numbers(size))
			s.finish()
			equal(t, "the last sequence", q.state("").LastSeq, s.job.Seq+uint64(size))
		}
	})
}

func TestChildrenFailAndAreCancelled(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.worker(l, asWorkflow, object{"concurrency": 1})
		children := object{"name": "children", "task": "remote", "items": arguments(2)}
		parent := p.enqueue("remote", "parent", object{"priority": "urgent"})
		p.attempt(1).send("map", children)
		p.attempt(1).finish("first")
		p.attempt(1).send("permanent", object{"text": "printer on fire"}).ok()
		p.attempt(1).send("map", children).fails("step_failed", "printer on fire")
		parent.result().fails("dead", "printer on fire")

		// One redrive resumes both. The parent waits for its child again.
		q.holdfast("queue pause")
		q.redrive(2)
		q.holdfast("queue resume")
		p.attempt(1).finish("second")
		r := p.attempt(1)
		r.send("map", children).is(list{"first", "second"})
		r.finish(nil)
		parent.result().is(nil)

		children["items"] = arguments(1)
		parent = p.enqueue("remote", "parent", nil)
		for range 2 {
			p.attempt(1).send("map", children)
		}
		grandchild := p.attempt(1)
		grandchild.send("sleep", forAnHour("nap"))
		q.await(grandchild.Seq, "delayed")
		parent.send("cancel").ok()
		q.await(grandchild.Seq, "cancelled")
		equal(t, "stored jobs", q.state("").Messages, 0)
	})
}

// playOrder plays the handler of an order whose signal has been sent.
func playOrder(s *script) {
	s.step("charge", object{"cents": 1200})
	s.do("sleep", object{"name": "cooling-off", "ms": 10}).ok()
	s.do("wait_for", forAnHour("packed")).is(arrived("T1"))
	s.do("wait_for", object{"name": "never", "ms": 10}).is(object{"received": false, "value": nil})
	s.do("map", echoes(3)).is(numbers(3))
}

func TestTestClientAgreesWithTheServer(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		s := q.start(l).newScript(nil)
		s.job.deliver("signal", "packed", "T1")
		s.worker.work(asWorkflow)
		playOrder(s)
		s.finish()

		offline := q.start(l, "NATS_URL=nats://"+closedAddress(t))
		drain := func(task string, args object, settings ...object) call {
			return offline.send("drain", append(settings, object{"task": task, "args": args, "signals": object{"packed": "T1"}})...)
		}
		drained := drain("remote", object{"value": nil}, asWorkflow)
		s = &script{job: job{Seq: 1}, worker: offline}
		playOrder(s)
		s.replay().finish("finished")
		drained.is("finished")
		drain("double", object{"number": "seven"}).fails("", "number")
		drained = drain("remote", object{"value": nil})
		offline.attempt(1).send("fail", object{"text": "the first error"}).ok()
		offline.attempt(2).send("permanent", object{"text": "the last error"}).ok()
		drained.fails("", "the last error")
	})
}
