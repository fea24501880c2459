package suite

import (
	"encoding/json"
	"fmt"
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
		each(func(o *order) { o.worker = o.queue.worker(o.l) })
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
		r.send("step", object{"name": "label", "value": "stale"}).fails("")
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
		j := p.enqueue("remote", nil, object{"max_attempts": 1})
		signal := func(name string, value any) { j.send("signal", object{"name": name, "value": value}).ok() }
		waitFor := func(r run, name string, ms int) call { return r.send("wait_for", object{"name": name, "ms": ms}) }
		received := func(value any) object { return object{"received": true, "value": value} }
		timedOut := func(c call) {
			equal(t, "received", decode[struct{ Received bool }](t, c.ok()).Received, false)
		}
		signal("before", object{"by": "Ada"})
		signal("before", "twice")
		p.work()

		r := p.attempt(1)
		waitFor(r, "before", hourMS).is(received(object{"by": "Ada"}))
		waitFor(r, "during", hourMS).suspends()
		q.await(j.Seq, "waiting", "delayed")
		signal("during", nil)
		replay := func() {
			r = p.attempt(1)
			waitFor(r, "before", hourMS).is(received(object{"by": "Ada"}))
			waitFor(r, "during", hourMS).is(received(nil))
		}
		replay()
		waitFor(r, "after", 50).suspends()
		replay()
		timedOut(waitFor(r, "after", 50))
		signal("after", "too late")

		// A handler that catches the suspension is suspended all the same.
		r.send("sleep", object{"name": "nap", "ms": hourMS, "catch": true}).suspends()
		r.finish("too early")
		q.await(j.Seq, "delayed")
		j.send("run_now").ok()
		replay()
		timedOut(waitFor(r, "after", 50))
		r.send("sleep", object{"name": "nap", "ms": hourMS}).ok()
		r.finish("approved")
		j.result().is("approved")
	})
}

func TestMap(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := queueWithSmallHistory(t)
		p := q.worker(l, object{"concurrency": 50})
		for _, size := range []int{0, 1, 10_000} {
			j := p.enqueue("remote", nil, object{"max_attempts": 1})
			children := object{"name": "children", "task": "echo", "items": arguments(size)}
			if size > 0 {
				p.attempt(1).send("map", children).suspends()
			}
			r := p.attempt(1)
			r.send("map", children).is(numbers(size))
			r.finish(size)
			j.result().is(size)
			equal(t, "the last sequence", q.state("").LastSeq, j.Seq+uint64(size))
		}
	})
}

func TestChildrenFailAndAreCancelled(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.worker(l, object{"concurrency": 1})
		children := object{"name": "children", "task": "remote", "items": arguments(2)}
		parent := p.enqueue("remote", "parent", object{"priority": "urgent"})
		p.attempt(1).send("map", children).suspends()
		p.attempt(1).finish("first")
		p.attempt(1).send("permanent", object{"text": "printer on fire"}).ok()
		p.attempt(1).send("map", children).fails("dead", "printer on fire")
		parent.result().fails("dead", "printer on fire")

		// One redrive resumes both. The parent runs first, and waits again.
		q.holdfast("queue pause")
		q.redrive(2)
		q.holdfast("queue resume")
		p.attempt(1).send("map", children).suspends()
		p.attempt(1).finish("second")
		r := p.attempt(1)
		r.send("map", children).is(list{"first", "second"})
		r.finish(nil)
		parent.result().is(nil)

		children["items"] = arguments(1)
		parent = p.enqueue("remote", "parent", nil)
		for range 2 {
			p.attempt(1).send("map", children).suspends()
		}
		grandchild := p.attempt(1)
		grandchild.send("sleep", object{"name": "nap", "ms": hourMS}).suspends()
		parent.send("cancel").ok()
		q.await(grandchild.Seq, "cancelled")
		equal(t, "stored jobs", q.state("").Messages, 0)
	})
}

// playOrder plays the handler of an order in as many runs as it takes. It returns how often its step was executed.
func playOrder(p *program) (executed int) {
	commands := []struct {
		do     string
		fields object
	}{
		{"step", object{"name": "charge", "value": object{"cents": 1200}}},
		{"sleep", object{"name": "cooling-off", "ms": 10}},
		{"wait_for", object{"name": "packed", "ms": hourMS}},
		{"wait_for", object{"name": "never", "ms": 10}},
		{"map", object{"name": "labels", "task": "echo", "items": arguments(3)}},
	}
nextRun:
	for range commands {
		r := p.attempt(1)
		var values []json.RawMessage
		for _, c := range commands {
			reply := r.send(c.do, c.fields).wait()
			if reply.Error != nil {
				continue nextRun
			}
			if c.do == "step" {
				step := decode[struct {
					Ran   bool
					Value json.RawMessage
				}](p.t, reply.OK)
				reply.OK = step.Value
				if step.Ran {
					executed++
				}
			}
			values = append(values, reply.OK)
		}
		r.finish(values)
		return executed
	}
	p.t.Fatal("the order was suspended more often than it has waits")
	return 0
}

func TestTestClientAgreesWithTheServer(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.start(l)
		j := p.enqueue("remote", nil, nil)
		j.send("signal", object{"name": "packed", "value": "T1"}).ok()
		p.work()
		equal(t, "executions of the step", playOrder(p), 1)
		want := j.result().ok()
		contains(t, fmt.Sprint(decode[any](t, want)), "cents:1200", "T1", "[0 1 2]")

		offline := q.start(l, "NATS_URL=nats://"+closedAddress(t))
		drain := func(task string, args object) call {
			return offline.send("drain", object{"task": task, "args": args, "signals": object{"packed": "T1"}})
		}
		drained := drain("remote", object{"value": nil})
		equal(t, "executions of the step in the test client", playOrder(offline), 1)
		drained.is(want)
		drain("double", object{"number": "seven"}).fails("", "number")
		drained = drain("remote", object{"value": nil})
		offline.attempt(1).send("fail", object{"text": "the first error"}).ok()
		drained.fails("", "the first error")
	})
}
