package suite

import (
	"fmt"
	"maps"
	"syscall"
	"testing"
)

// TestJobsDoNotDropOrBlockEachOther runs with every library on the server, and on its test client.
func TestJobsDoNotDropOrBlockEachOther(t *testing.T) {
	t.Parallel()
	var backends []backend
	for _, l := range languages {
		backends = append(backends, backend{l, false}, backend{l, true})
	}
	together(t, backends, func(t *testing.T, b backend) {
		q := newQueue(t)
		env := []string{patientCalls}
		if b.inMemory {
			env = []string{"TEST_CLIENT=1", "NATS_URL=not a URL"}
		}
		cases := []parityCase{
			{"the ID of another task is rejected", rejectsTheIDOfAnotherTask},
			{"that rejection is permanent", doesNotRetryATakenID},
			{"the handlers of a full tenant can enqueue", admitsTheEnqueuesOfHandlers},
			{"the schedules of two tenants both fire", firesTheScheduleOfEachTenant},
			{"a failure job holds the key of a job that had started", holdsTheKeyForAFailureJob},
			{"a job without steps is redriven after its failure job", redrivesAfterAFailureJob},
			{"only a cancel starts failure tasks, and only a purge frees IDs", cancelsOrPurges},
			{"a job without an ID gets one", givesEachJobAnID},
		}
		if !b.inMemory {
			cases = append(cases, parityCase{"a tenant in subjects can be full too", func(c *trial) {
				c.server.request("$JS.API.JOB.DECLARE."+c.queue, `{"tenant_token":2}`)
				admitsTheEnqueuesOfHandlers(c)
			}})
		}
		playCases(q, q.start(b.library, env...), b.inMemory, cases)
	})
}

// enqueue lets a handler or its step enqueue a job that does not run within the test.
func (r run) enqueue(options object, fields ...object) call {
	r.p.t.Helper()
	delayed := object{"delay_ms": hourMS}
	maps.Copy(delayed, options)
	return r.send("enqueue", append(fields, object{"task": "receipt", "args": object{}, "options": delayed})...)
}

func rejectsTheIDOfAnotherTask(c *trial) {
	order, reused := object{"id": "order-17"}, object{"id": "order-17", "reuse_id": true}
	charge := c.add(order)
	for _, options := range []object{order, reused} {
		equal(c.t, "the ID is taken", c.tryEnqueue("ship", nil, options).fails("rejected", "another task").IDTaken, true)
	}
	jobs := list{object{"args": object{}, "options": order}, object{"args": object{}}}
	bulk := c.send("enqueue_many", object{"task": "ship", "jobs": jobs, "strict": true}).fails("rejected", "1 of 2")
	equal(c.t, "the ID of a bulk enqueue is taken", bulk.IDTaken, true)
	equal(c.t, "a repeat is a duplicate", c.add(order).Duplicate, true)
	c.enqueue("ship", nil, object{"id": "order-17", "tenant": "acme"})
	charge.send("cancel").ok()
	c.tryEnqueue("ship", nil, order).fails("rejected", "another task")
	equal(c.t, "a reuse is a duplicate", c.enqueue("ship", nil, reused).Duplicate, false)
}

func doesNotRetryATakenID(c *trial) {
	c.start(asWorkflow)
	for _, id := range []string{"in a handler", "in a step"} {
		j := c.add(object{"id": id})
		r := c.runOf(j, 1)
		if id == "in a step" {
			r.beginStep("ship")
		}
		r.enqueue(object{"id": id}).fails("rejected", "another task")
		c.ends(j, "dead", "another task")
	}
}

func admitsTheEnqueuesOfHandlers(c *trial) {
	ofBolt, caught := object{"tenant": "bolt"}, object{"catch": true}
	c.manage("configure", object{"tenant_max_jobs": 1}).ok()
	c.enqueue("receipt", nil, object{"tenant": "bolt", "delay_ms": hourMS})
	order := c.add(ofAcme)
	c.start(asWorkflow)
	r := c.runOf(order, 1)
	c.acmeIsFull()
	equal(c.t, "another tenant is full", r.enqueue(ofBolt, caught).fails("rejected").TenantFull, true)
	for range 8 {
		r.enqueue(ofAcme).ok()
	}
	step := r.enterStep("receipt")
	r.enqueue(ofAcme).ok()
	r.finish(nil)
	step.ok()
	equal(c.t, "the tenant is full at ten jobs", r.enqueue(ofAcme, caught).fails("rejected").TenantFull, true)
	r.finish(nil)
	c.becomes(order, "done")
	c.acmeHas(object{"queued": 9, "jobs": 9})
}

func firesTheScheduleOfEachTenant(c *trial) {
	tenants := []string{"acme", "bolt"}
	for _, tenant := range tenants {
		job := object{"task": "sync", "args": object{}, "options": object{"tenant": tenant}}
		c.send("schedule", job, object{"name": "s", "pattern": "@every 1s"}).ok()
	}
	c.start()
	for _, tenant := range tenants {
		c.until(func() error {
			return expect(len(decode[list](c.t, c.manage("jobs", object{"tenant": tenant}).ok())), 1)
		})
	}
}

func holdsTheKeyForAFailureJob(c *trial) {
	server := object{"key": "server"}
	failed, first, second := c.add(server), c.add(server), c.add(server)
	c.start(object{"on_failure": true})
	c.kill(failed)
	undo := c.next()
	equal(c.t, "the next run handles a failure", undo.Failure.State, "dead")
	undo.send("fail", object{"text": "busy", "retry_ms": hourMS}).ok()
	c.reaches(undo, "delayed")
	c.becomes(first, "blocked")
	c.send("cancel", object{"seq": undo.Seq}).ok()
	c.finishInOrder(first, second)

	delayed, next := c.add(object{"key": "server", "delay_ms": hourMS}), c.add(server)
	c.manage("pause", nil).ok()
	delayed.send("cancel").ok()
	c.becomes(next, "ready")
}

func cancelsOrPurges(c *trial) {
	c.start(withFailureTask)
	first := c.add(nil) // a test client learns the failure task when its worker first runs
	c.next().finish(nil)
	c.becomes(first, "done")
	c.manage("pause", nil).ok()
	cancelled := c.add(object{"id": "cancelled"})
	c.manage("cancel", nil).is(1)
	c.manage("cancel", nil).is(0) // the failure job stays
	equal(c.t, "the job with the ID of the cancelled one", c.add(object{"id": "cancelled"}).Seq, cancelled.Seq)

	purged := c.add(object{"id": "purged"})
	c.manage("purge", nil).fails("rejected", "use cancel")
	c.manage("purge", object{"skip_failure_tasks": true}).is(1)
	c.ends(purged, "cancelled")
	purged.send("cancel").fails("rejected", "is purged")
	equal(c.t, "the job with the ID of the purged one", c.add(object{"id": "purged"}).Seq, purged.Seq+1)
	c.counts(object{"ready": 2, "paused": true})
	c.manage("cancel", object{"task": "undo"}).is(1)
}

func redrivesAfterAFailureJob(c *trial) {
	c.start(withFailureTask)
	plain := c.add(nil)
	c.kill(plain)
	undo := c.next()
	plain.send("redrive").fails("rejected", "failure task")
	undo.send("permanent", object{"text": "no database"}).ok()
	c.reaches(undo, "dead")
	plain.send("redrive").fails("rejected", "failure task")
	c.send("redrive", object{"seq": undo.Seq}).ok()
	undo = c.next()
	undo.finish(nil)
	c.reaches(undo, "done")
	plain.send("redrive").ok()
	c.next().finish(nil)
	c.becomes(plain, "done")

	withStep := c.add(nil)
	r := c.next()
	r.runStep("charge", 1)
	r.send("permanent", object{"text": "no such address"}).ok()
	undo = c.next()
	undo.finish(nil)
	c.reaches(undo, "done")
	withStep.send("redrive").fails("rejected", "failure task")
}

func givesEachJobAnID(c *trial) {
	c.start(withFailureTask)
	j := c.add(nil)
	first := c.next()
	first.send("permanent", object{"text": "no such address"}).ok()
	undo := c.next()
	equal(c.t, "the failed job's ID", undo.Failure.ID, first.JobID)
	equal(c.t, "two jobs have one ID", undo.JobID == first.JobID, false)
	equal(c.t, "the job with that ID", decode[job](c.t, c.send("info", object{"job_id": first.JobID}).ok()).Seq, first.Seq)
	undo.finish(nil)
	c.reaches(undo, "done")
	j.send("redrive").ok()
	again := c.next()
	equal(c.t, "the ID after a redrive", again.JobID, first.JobID)
	again.finish(7)
	c.becomes(j, "done")
	c.send("result", object{"job_id": first.JobID}).is(7)
}

// reaches is becomes for the job of a run, which need not have a handle.
func (c *trial) reaches(r run, state string) {
	c.t.Helper()
	c.until(func() error {
		return expect(decode[jobInfo](c.t, c.send("info", object{"seq": r.Seq}).ok()).State, state)
	})
}

func TestJobsOfOtherProducersGetTheOptionsOfTheirTask(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		optionsOf := func(seq uint64) string {
			info := q.info(seq)
			return fmt.Sprint(info.MaxAttempts, " ", info.Priority, " ", info.Backoff, " ", info.Timeout)
		}
		producer := q.start(l, patientCalls)
		enqueue := func(task string, options object) uint64 {
			options["delay_ms"] = hourMS
			return producer.enqueue(task, nil, options).Seq
		}
		early := enqueue("remote", object{})
		defaults := object{"max_attempts": 1, "priority": 7, "backoff_ms": 5000, "timeout_ms": 60_000}
		old := q.start(l, patientCalls)
		old.readyWork(object{"defaults": defaults})
		equal(t, "a job from before the worker", optionsOf(early), "1 4 5s 1m")
		equal(t, "a job of another service", optionsOf(enqueue("remote", object{})), "1 7 5s 1m")
		equal(t, "a job with its own attempts", optionsOf(enqueue("remote", object{"max_attempts": 3})), "3 7 5s 1m")
		equal(t, "a job of another task", optionsOf(enqueue("echo", object{})), "30 4  ")

		old.signal(syscall.SIGTERM)
		<-old.exited
		q.start(l, patientCalls).readyWork()
		equal(t, "a job after the options were removed", optionsOf(enqueue("remote", object{})), "30 4  ")
	})
}
