package suite

import (
	"fmt"
	"strings"
	"testing"
)

// These scenarios share a worker per language, and run in turn. Each leaves the queue empty.
func TestWorkflowOptions(t *testing.T) {
	t.Parallel()
	together(t, languages, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.worker(l, withFailureTask, object{"version": 2, "on_unread": "restart"})
		unreadableJobContinuesAfterARollback(q, p)
		lateMessageRestartsTheJob(p)
		failureJobWaitsForRunningChildren(q, p)
		returnsALargeResult(p)
	})
}

func unreadableJobContinuesAfterARollback(q queue, p *program) {
	s := p.newScript(object{"max_attempts": 1})
	s.step("charge", 1200)
	equal(q.t, "the version", s.run.Version, 2)
	s.suspend(q, "wait_for", forAnHour("packed"))
	s.job.deliver("signal", "packed", "T1")
	p.nextRun().send("sleep", forAnHour("charge"))
	p.awaitLog("put off")
	s.do("wait_for", forAnHour("packed")).is(arrived("T1"))
	s.finish()
}

func lateMessageRestartsTheJob(p *program) {
	j := p.enqueue("remote", "chat", nil)
	r := p.nextRun()
	r.runStep("greet", "hello")
	j.deliver("send", "chat", "late")
	r.finish("idle")
	r = p.nextRun()
	equal(p.t, "the arguments", string(r.Value), `"chat"`)
	r.runStep("greet", "again")
	j.deliver("send", "chat", "never read")
	r.finish("idle")
	j.result().fails("dead", "unread messages")
	equal(p.t, "the next sequence, which a failure job would have", p.enqueue("echo", nil, nil).Seq, j.Seq+1)
}

func failureJobWaitsForRunningChildren(q queue, p *program) {
	s := p.newScript(nil)
	s.do("map", object{"name": "flights", "task": "echo", "items": arguments(2)}).is(numbers(2))
	s.suspend(q, "map", object{"name": "parcels", "task": "remote", "items": arguments(2)})
	shipped, shipping := p.nextRun(), p.nextRun()
	if string(shipped.Value) != "0" {
		shipped, shipping = shipping, shipped
	}
	shipped.finish("T0")
	q.await(shipped.Seq, "done")
	shipping.beginStep("ship")
	q.holdfast("job cancel", fmt.Sprint(s.job.Seq))
	q.await(shipping.Seq, "cancelled")
	equal(q.t, "the parent's failure job is held by", q.info(shipping.Seq+1).HeldBy, "children")

	shipping.finish("T1")
	shipping.send("step", object{"name": "notify", "value": "too late"})
	want := map[string]string{"null": `{"flights":[0,1]}{"parcels":{"0":"T0"}}`, "1": `{"ship":"T1"}{}`}
	for range want {
		r := p.nextRun()
		equal(q.t, "the failed job's work", encode(q.t, r.Failure.Steps)+encode(q.t, r.Failure.Children), want[string(r.Value)])
		r.finish(nil)
	}
}

func returnsALargeResult(p *program) {
	large := strings.Repeat("x", 70_000)
	j := p.enqueue("remote", nil, nil)
	p.nextRun().finish(large)
	j.result().is(large)
}

func TestRequestWhoseReplyIsLostSucceedsAfterTheEnd(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), sharedLink(t)
		worker, caller := q.worker(l, asWorkflow), q.start(l, via(link))
		for _, c := range []struct {
			wait, request string
			fields        object
		}{
			{"wait_for", "signal", object{"name": "chat", "value": 1}},
			{"receive", "send", object{"name": "chat", "value": 1, "message_id": "m"}},
			{"sleep", "run_now", nil},
		} {
			s := caller.newScript(nil)
			s.moveTo(worker)
			s.suspend(q, c.wait, fromChat("chat"))
			link.Limit(0, 1) // the request arrives, and its reply does not
			sent := s.job.send(c.request, c.fields)
			worker.nextRun().finish("paid")
			q.await(s.job.Seq, "done")
			link.Drop()
			link.Limit(0, 0)
			if c.fields == nil {
				sent.ok()
			} else {
				sent.is(object{"duplicate": false})
			}
			s.job.send("signal", object{"name": "chat", "value": 1}).fails("rejected", "has ended")
		}
	})
}
