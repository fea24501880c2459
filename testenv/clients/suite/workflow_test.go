package suite

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// These scenarios share a worker per language, and run in turn. Each leaves the queue empty.
func TestWorkflow(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.worker(l, asWorkflow)
		refundedOrderNeverShips(q, p)
		redriveRetriesAnUnhandledFailure(q, p)
		firstEventWins(q, p)
		monthlyFailuresDoNotAddUp(q, p)
		progressRestartsTheAttempts(p)
		hungStepTimesOut(q, p)
		agentSavesAMegabyte(q, p)
		invalidSignalCanBeCorrected(q, p)
		restartForgetsOldRounds(q, p)
		if l.name == "js" || l.name == "python-async" {
			firstCallWinsARace(q, p)
			sleepsOverlap(q, p)
		}
		redriveSkipsARefundedChild(q, p)
	})
}

func refundedOrderNeverShips(q queue, p *program) {
	s := p.newScript(nil)
	s.step("charge", 1200)
	s.tryStep("ship", object{"catch": true}, permanent("no such street")).fails("step_failed", "ship", "no such street")
	s.step("refund", 1200)
	s.nap(q, "cooling-off")
	s.replay().send("permanent", object{"text": "refunded"}).ok()
	q.redrive(1)
	s.followRedrive()
	s.finish()
}

func redriveRetriesAnUnhandledFailure(q queue, p *program) {
	s := p.newScript(nil)
	s.step("charge", 1200)
	options := object{"attempts": 2, "backoff_ms": 10}
	s.tryStep("ship", options, failing("carrier busy"), failing("carrier down")).fails("step_failed", "carrier down")
	s.job.result().fails("dead", "carrier down")
	q.redrive(1)
	s.followRedrive()
	s.history = s.history[:1]
	s.tryStep("ship", options, failing("carrier busy"), returning("T1")).ok()
	s.finish()
}

func redriveSkipsARefundedChild(q queue, p *program) {
	s := p.newScript(nil)
	shipments := object{"name": "ship", "task": "remote", "items": arguments(1)}
	s.suspend(q, "map", shipments)
	child := p.nextRun()
	child.send("permanent", object{"text": "no such street"}).ok()
	shipments["catch"] = true
	s.do("map", shipments).fails("step_failed", "no such street")
	s.step("refund", 1200)
	s.finish()
	eventually(q.t, func() error { return expect(q.state("_DEAD").Messages, 1) })
	reply := decode[struct {
		SkippedFor struct{ Handled int } `json:"skipped_for"`
	}](q.t, q.request("$JS.API.STREAM.REDRIVE."+q.name, "{}"))
	equal(q.t, "skipped letters", reply.SkippedFor.Handled, 1)
	equal(q.t, "the queue", q.state(""), streamState{LastSeq: child.Seq})
}

// The queue is paused while the events happen, so the worker learns of all at once.
func firstEventWins(q queue, p *program) {
	s := p.newScript(nil)
	decision := object{"name": "decision", "of": object{"signals": list{"approve", "reject"}, "topics": list{"chat"}}, "ms": hourMS}
	s.suspend(q, "wait_any", decision)
	q.holdfast("queue pause")
	s.job.deliver("signal", "reject", "Ada")
	s.job.deliver("send", "chat", "hello")
	s.job.deliver("signal", "approve", "Bob")
	q.holdfast("queue resume")
	s.do("wait_any", decision).is(object{"name": "reject", "value": "Ada"})
	s.do("receive", fromChat("unread")).is(arrived("hello"))

	appeal := object{"name": "appeal", "of": object{"signals": list{"late"}, "topics": list{}}, "ms": hourMS}
	s.suspend(q, "wait_any", appeal)
	q.holdfast("queue pause")
	s.job.send("end_wait", object{"name": "appeal"}).ok()
	q.holdfast("job signal", fmt.Sprint(s.job.Seq), "late", "true")
	q.holdfast("queue resume")
	s.do("wait_any", appeal).is(nil)
	s.finish()
}

func firstCallWinsARace(q queue, p *program) {
	signal := func(name string) object { return object{"do": "wait_for", "name": name, "ms": hourMS} }
	sleep := func(ms int) object { return object{"do": "sleep", "name": "deadline", "ms": ms} }
	for _, loser := range []object{signal("approve"), sleep(hourMS)} {
		s, race := p.newScript(nil), object{"calls": list{loser, signal("reject")}}
		s.suspend(q, "race", race)
		q.holdfast("queue pause")
		s.job.deliver("signal", "reject", "Ada")
		s.job.deliver("signal", "approve", "Bob")
		q.holdfast("queue resume")
		s.do("race", race).is(arrived("Ada"))
		s.do("sleep", object{"name": "replay", "ms": 50}).ok()
		s.finish()
	}

	s := p.newScript(nil)
	s.do("race", object{"calls": list{signal("approve"), sleep(50)}}).is(nil)
	// The handler is now busy outside a step until the loser has suspended the job, which must not stay asleep.
	// Python sees what an async handler awaits, and does not suspend it.
	if p.name != "python-async" {
		eventually(q.t, func() error { return expect(len(p.runs) > 0 || q.info(s.job.Seq).State != "running", true) })
	}
	s.step("escalate", true)
	s.finish()
}

func sleepsOverlap(q queue, p *program) {
	const ms = 3000
	s := p.newScript(nil)
	var sleeps list
	for _, name := range []string{"a", "b", "c"} {
		sleeps = append(sleeps, object{"do": "sleep", "name": name, "ms": ms})
	}
	s.do("all", object{"calls": sleeps}).ok()
	entries := q.journal(s.job.Seq)
	equal(q.t, "entries", len(entries), 6)
	for i, began := range entries[:3] {
		if ended := entries[3+i]; began.State != "waiting" || began.MS != ms || ended.Time < began.Time+ms {
			q.t.Fatalf("the sleeps do not overlap, or end early: %+v", entries)
		}
	}
	s.finish()
}

func monthlyFailuresDoNotAddUp(q queue, p *program) {
	const months, backoff = 12, 20
	s := p.newScript(object{"max_attempts": 5, "backoff_ms": backoff})
	for month := range months {
		s.tryStep(fmt.Sprint("charge-", month), nil, failing(fmt.Sprint("declined in month ", month)), returning(month)).ok()
		s.nap(q, fmt.Sprint("month-", month))
	}
	pauses := slices.DeleteFunc(q.journal(s.job.Seq), func(e entry) bool { return e.State != "retrying" || e.MS > backoff })
	equal(q.t, "pauses within the first backoff", len(pauses), months)
	contains(q.t, fmt.Sprint(q.info(s.job.Seq).Errors), "declined in month 11")
	p.awaitLog("declined in month 0")
	s.finish()
}

func progressRestartsTheAttempts(p *program) {
	s := p.newScript(object{"max_attempts": 2, "backoff_ms": 10})
	for i := range 4 {
		s.step(fmt.Sprint("step-", i), i)
		s.replay().send("fail", object{"text": "outside a step"}).ok()
		s.run = nil
	}
	s.finish()
}

func hungStepTimesOut(q queue, p *program) {
	s := p.newScript(nil)
	hung := object{"name": "fetch", "timeout_ms": 50, "attempts": 2, "backoff_ms": 10, "catch": true}
	s.do("step", hung).fails("step_failed", "fetch", "time")
	equal(q.t, "failed tries", len(q.info(s.job.Seq).Errors), 2)
	s.step("fallback", 1)
	s.finish()
}

func agentSavesAMegabyte(q queue, p *program) {
	s := p.newScript(nil)
	for i := range 200 {
		s.step(fmt.Sprint("answer-", i), strings.Repeat(fmt.Sprintf("%4d ", i), 1000))
	}
	s.nap(q, "review")
	s.finish()
}

func invalidSignalCanBeCorrected(q queue, p *program) {
	s := p.newScript(object{"id": "approval"})
	s.suspend(q, "wait_for", forAnHour("ok"))
	q.holdfast("job signal", "approval", "ok", "yes")
	s.suspend(q, "wait_for", forAnHour("ok"))
	equal(q.t, "the entry after the wait's", q.journal(s.job.Seq)[1].Kind, "quarantined")
	q.holdfast("job signal", "approval", "ok", `"yes"`)
	s.do("wait_for", forAnHour("ok")).is(arrived("yes"))
	s.job.send("signal", object{"name": "ok", "value": "no"}).is(object{"duplicate": true})
	s.finish()
}

// A deploy adds a receipt in the last month. No run starts in an earlier month, where it would send an old receipt.
func restartForgetsOldRounds(q queue, p *program) {
	s := &script{job: p.enqueue("remote", 1, nil), worker: p}
	message := object{"name": "chat", "value": "unread", "message_id": "m1"}
	s.job.send("send", message).is(object{"duplicate": false})
	s.job.deliver("signal", "cancel", "unread")
	for month := 1; month < 12; month++ {
		s.step("charge", month)
		s.job.deliver("signal", "renewed", month)
		s.do("wait_for", forAnHour("renewed")).is(arrived(month))
		s.nap(q, "month")
		s.replay().send("restart", object{"args": object{"value": month + 1}})
		s.run, s.history = nil, nil
		equal(q.t, "the month", string(s.replay().Value), fmt.Sprint(month+1))
	}
	s.step("charge", 12)
	s.step("receipt", 12)
	s.job.send("send", message).is(object{"duplicate": true})
	s.do("receive", fromChat("note")).is(arrived("unread"))
	s.do("wait_for", forAnHour("cancel")).is(arrived("unread"))
	s.finish()
}

func TestWorkflowChatSurvivesCrashes(t *testing.T) {
	t.Parallel()
	together(t, languages, func(t *testing.T, l language) {
		const messages, burst = 500, 100
		q := newQueue(t)
		q.holdfast("queue add", "--ack-wait", "3s", "--retry-base", "0s")
		s := q.start(l).newScript(nil)
		s.moveTo(q.worker(l, asWorkflow))
		for i := range messages {
			for next := i; i%burst == 0 && next < i+burst; next++ {
				s.job.send("send", object{"name": "chat", "value": next}).ok()
			}
			turn := fromChat(fmt.Sprint("turn-", i))
			if i == 30 || i == 130 {
				s.replay().send("receive", turn) // the kill may precede or follow its commit
				s.worker.kill()
				s.moveTo(q.worker(l, asWorkflow))
			}
			s.do("receive", turn).is(arrived(i))
		}
		s.do("wait_any", object{"name": "more", "of": object{"signals": list{}, "topics": list{"chat"}}, "ms": 1}).is(nil)
		s.finish()
	})
}

var withFailureTask = object{"workflow": true, "on_failure": true}

// undoCharge requires that a run is that of a failure job that sees the step "charge", and ends it.
func (r run) undoCharge(state string) {
	t := r.p.t
	t.Helper()
	equal(t, "the state of the failed job", r.Failure.State, state)
	equal(t, "its steps", encode(t, r.Failure.Steps["charge"]), "1200")
	r.finish("refunded")
}

func TestWorkflowFailureTaskSeesTheCharge(t *testing.T) {
	t.Parallel()
	together(t, languages, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.worker(l, withFailureTask)
		requireOneFailureJob := func(failed uint64) {
			q.await(failed+1, "done")
			equal(t, "the queue", q.state(""), streamState{LastSeq: failed + 1})
		}
		s := &script{job: p.enqueue("remote", "order", nil), worker: p}
		s.step("charge", 1200)
		s.suspend(q, "sleep", forAnHour("cooling-off"))
		s.job.send("cancel").ok()
		r := p.nextRun()
		equal(t, "the arguments", string(r.Value), `"order"`)
		r.undoCharge("cancelled")
		requireOneFailureJob(s.job.Seq)

		// This charge ends after the cancel.
		j := p.enqueue("remote", nil, nil)
		r = p.nextRun()
		r.beginStep("charge")
		j.send("cancel").ok()
		r.finish(1200)
		r.send("sleep", forAnHour("cooling-off"))
		p.nextRun().undoCharge("cancelled")
		requireOneFailureJob(j.Seq)

		// Only the run that crashes has a short lease.
		s = p.newScript(object{"max_attempts": 1})
		s.step("charge", 1200)
		s.suspend(q, "sleep", forAnHour("cooling-off"))
		q.holdfast("queue edit", "--ack-wait", "3s")
		s.job.send("run_now").ok()
		p.nextRun()
		p.kill()
		q.await(s.job.Seq, "dead")
		q.holdfast("queue edit", "--ack-wait", "30s")
		r = q.worker(l, withFailureTask).nextRun()
		equal(t, "the reason", r.Failure.Reason, q.info(s.job.Seq).Reason)
		r.undoCharge("dead")
		requireOneFailureJob(s.job.Seq)
	})
}

// beginStep returns when the function of a step runs. The run's next command ends the function.
func (r run) beginStep(name string) {
	r.p.t.Helper()
	r.send("step", object{"name": name, "remote": true})
	r.p.receive(r.p.tries, "the start of the step "+name)
}

func TestWorkflowDeployRepeatsNoStep(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		const jobs = 10
		q := newQueue(t)
		old := q.start(l).probedWork(asWorkflow, object{"grace_ms": hourMS, "concurrency": jobs})
		old.enqueueMany("remote", jobs, object{"value": nil}, object{"max_attempts": 1})
		var runs []run
		for i := range jobs {
			runs = append(runs, old.attempt(1))
			runs[i].beginStep("charge")
		}
		old.signal(syscall.SIGTERM)
		eventually(t, func() error { return old.probe("/readyz", http.StatusServiceUnavailable, "stopping|shutting down") })
		freeze(t, old.cmd.Process.Pid) // or it could exit before the last command is written
		for _, r := range runs {
			r.send("return", object{"value": r.Seq})
			r.send("step", object{"name": "ship", "value": "by the stopping worker"})
		}
		old.signal(syscall.SIGCONT)
		old.stopped.ok()

		p := q.worker(l, asWorkflow)
		for range jobs {
			r := p.attempt(1)
			r.savedStep("charge", r.Seq)
			r.runStep("ship", "by the new worker")
			r.finish(nil)
		}
		q.awaitDone(jobs)
	})
}

// Each language writes every kind of entry, and replays those of all others.
func TestWorkflowContinuesInAnotherLanguage(t *testing.T) {
	t.Parallel()
	q := newQueue(t)
	s := q.start(languages[0]).newScript(nil)
	value := object{"text": "é\t\n\u2028 🎉", "list": list{nil, 1.5, 1 << 52}}
	for i, l := range slices.Concat(languages, languages) {
		name := func(kind string) string { return fmt.Sprint(kind, "-é-", i) }
		s.moveTo(q.start(l))
		stopped := s.worker.work(asWorkflow)
		if i > 0 {
			s.job.deliver("signal", fmt.Sprint("deploy-", i), value)
			s.do("wait_for", forAnHour(fmt.Sprint("deploy-", i))).is(arrived(value))
		}
		if i < len(languages) {
			s.step(name("step"), value)
			s.step(name("null"), nil)
			s.tryStep(name("retried"), object{"backoff_ms": 10}, failing("busy"), returning(value)).ok()
			s.tryStep(name("failed"), object{"catch": true}, permanent("no such street")).fails("step_failed")
			s.nap(q, name("sleep"))
			s.job.deliver("send", "chat", value)
			s.job.deliver("send", "chat", i)
			s.do("receive", fromChat(name("receive"))).is(arrived(value))
			sources := object{"signals": list{"stop"}, "topics": list{"chat"}}
			s.do("wait_any", object{"name": name("any"), "of": sources, "ms": hourMS}).is(object{"name": "chat", "value": i})
			s.do("wait_any", object{"name": name("timeout"), "of": sources, "ms": 1}).is(nil)
			s.do("map", object{"name": name("map"), "task": "echo", "items": arguments(2)}).is(numbers(2))
			s.do("map", object{"name": name("empty"), "task": "echo", "items": list{}}).is(list{})
		}
		if i == 2*len(languages)-1 {
			break
		}
		s.suspend(q, "wait_for", forAnHour(fmt.Sprint("deploy-", i+1)))
		s.worker.signal(syscall.SIGTERM)
		stopped.ok()
	}
	s.finish()
}

// The file has the users of the production recipe of 0.4.0, which operators do not change when they upgrade.
func TestWorkflowNeedsNoNewPermission(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		address := startCluster(t, 1, "--nats-config", "testdata/permissions-0.4.0.conf").Nodes[0].Client
		q := newQueueAt(t, "nats://operator:secret@"+address)
		q.name, q.url = "EMAILS", "nats://"+address
		as := func(user string) *program {
			return q.start(l, "NATS_USER="+user, "NATS_PASSWORD=secret", "NATS_INBOX_PREFIX=_INBOX_"+user)
		}
		caller, worker := as("caller"), as("worker")
		stopped := worker.work(withFailureTask)
		q.state("") // waits for the worker's declare
		s := caller.newScript(object{"backoff_ms": 10})
		s.moveTo(worker)
		s.replay().send("restart", object{"args": object{"value": nil}})
		s.run = nil
		s.step("paged", strings.Repeat("x", 200_000))
		s.tryStep("charge", nil, failing("busy"), returning(1200)).ok()
		s.suspend(q, "receive", fromChat("turn"))
		s.job.deliver("send", "chat", "hello")
		s.do("receive", fromChat("turn")).is(arrived("hello"))
		s.job.deliver("signal", "approved", true)
		s.do("wait_for", forAnHour("approved")).is(arrived(true))
		s.replay().send("permanent", object{"text": "out of stock"}).ok()
		worker.nextRun().undoCharge("dead")
		worker.signal(syscall.SIGTERM)
		stopped.ok()

		s = caller.newScript(nil)
		s.moveTo(as("parent"))
		s.worker.work(asWorkflow)
		s.do("map", object{"name": "children", "task": "echo", "items": arguments(2)}).is(numbers(2))
		s.finish()
	})
}
