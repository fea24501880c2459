package suite

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// patientCalls keeps a program that gets little CPU time from giving up on its first connection.
const patientCalls = "TIMEOUT_MS=100000"

func (p *program) manage(method string, with object) call {
	p.t.Helper()
	return p.send("manage", object{"call": method, "with": with})
}

// counts waits for these counts, and none in other states.
func (c *trial) counts(some object) {
	c.t.Helper()
	want := object{"blocked": 0, "waiting": 0, "delayed": 0, "ready": 0, "running": 0, "dead": 0, "paused": false}
	maps.Copy(want, some)
	c.until(func() error {
		return expect(encode(c.t, decode[object](c.t, c.manage("counts", nil).ok())), encode(c.t, want))
	})
}

// kill makes a dead letter of the next job.
func (c *trial) kill(j job) {
	c.t.Helper()
	c.runOf(j, 1).send("permanent", object{"text": "no such user"}).ok()
	c.becomes(j, "dead")
	if !c.inMemory {
		eventually(c.t, func() error { return expect(c.server.info(j.Seq).DeadSeq > 0, true) })
	}
}

func listedJob(task, state string, value any) object {
	return object{"task": task, "state": state, "args": object{"value": value}}
}

func TestManagement(t *testing.T) {
	t.Parallel()
	var backends []backend
	for _, l := range languages {
		backends = append(backends, backend{l, false})
	}
	for _, l := range libraries() {
		backends = append(backends, backend{l, true})
	}
	together(t, backends, func(t *testing.T, b backend) {
		q := newQueue(t)
		env := []string{patientCalls}
		if b.inMemory {
			env = []string{"TEST_CLIENT=1", "NATS_URL=not a URL"}
		}
		p, prefix := q.start(b.library, env...), q.name
		cases := []func(*trial){
			configuresAQueue, configuresBursts, listsAndPurges, findsAUniqueJob, pausesAndRedrives,
			redrivesOneJob, redrivesAWorkflow, configuresTheHistory, keepsTheSchedulesOfTenantsApart,
		}
		if !b.inMemory {
			cases = append(cases, pagesThroughTenantsInSubjects, resizesAWorker, redrivesNoOtherJob,
				keepsTheLimitOfAService, raisesTheCapOfAHistoryWithItsAge, limitsAnUndoByState)
		}
		for i, play := range cases {
			q.name = fmt.Sprint(prefix, "_", i)
			p.queue = q.name
			play(&trial{program: p, server: q, inMemory: b.inMemory})
		}
	})
}

func configuresAQueue(c *trial) {
	var calls []call
	all := object{"rate": "10/s", "max_running": 5, "tenant_rate": "3/5m", "tenant_max_running": 2, "history_ms": 60_000}
	for name, value := range all {
		calls = append(calls, c.manage("configure", object{name: value}))
	}
	for _, call := range calls {
		call.ok()
	}
	c.manage("configure", object{"rate": "10/100ms", "max_running": 6}).fails("rejected", "count/period")
	c.manage("configure", object{"max_running": -2}).fails("invalid", "1 or more")
	if c.inMemory {
		return
	}
	settings := func() string { return string(c.server.request("$JS.API.CONSUMER.INFO."+c.queue+".workers", "")) }
	contains(c.t, settings(), `.rate":"10/1s"`, `"max_ack_pending":5,`, `tenant_rate":"3/5m"`, `tenant_max_running":"2"`)
	contains(c.t, string(c.server.request("$JS.API.STREAM.INFO."+c.queue+"_HISTORY", "")), `"max_age":60000000000,`)
	c.manage("configure", object{"tenant_rate": nil, "tenant_max_running": nil, "max_running": nil}).ok()
	contains(c.t, settings(), `.rate":"10/1s"`, `"max_ack_pending":-1,`)
	equal(c.t, "a tenant has a limit", strings.Contains(settings(), "holdfast.tenant"), false)
}

func listsAndPurges(c *trial) {
	c.counts(nil)
	c.schedule("@every 100h").ok()
	c.enqueue("echo", 1, object{"key": "k"})
	c.enqueue("echo", 2, object{"key": "k"})
	c.enqueue("remote", 3, object{"tenant": "acme"})
	delayed := c.enqueue("echo", 4, object{"delay_ms": 3_600_000, "tenant": "acme"})
	c.counts(object{"ready": 2, "blocked": 1, "delayed": 1})
	c.manage("jobs", object{"state": "ready"}).is(list{listedJob("echo", "ready", 1), listedJob("remote", "ready", 3)})
	c.manage("jobs", object{"task": "echo", "tenant": "acme"}).is(list{listedJob("echo", "delayed", 4)})
	c.manage("jobs", object{"state": "failed"}).fails("rejected", "dead")
	c.manage("purge", object{"state": "done"}).fails("rejected", "dead")

	c.manage("cancel", object{"state": "ready", "task": "echo"}).is(1)
	c.manage("jobs", object{"state": "cancelled"}).is(list{listedJob("echo", "cancelled", 1)})
	c.manage("purge", object{"tenant": "acme"}).is(2)
	c.ends(delayed, "cancelled")
	c.manage("jobs", nil).is(list{listedJob("echo", "ready", 2)})
	c.manage("purge", nil).is(1)
	c.manage("schedules", nil).is(list{object{"name": "s", "task": "remote", "pattern": "@every 100h", "next": 3}})
}

// limitsAnUndoByState fails if a cancel sends no selection, and also if its selection lacks the state.
func limitsAnUndoByState(c *trial) {
	c.enqueue("echo", 1, nil)
	c.enqueue("echo", 2, object{"delay_ms": 3_600_000})
	c.manage("purge", nil).is(2)
	c.manage("cancel", object{"state": "delayed"}).is(0)
	c.server.request("$JS.API.JOB.UNDO."+c.queue, `{"removals":[1]}`)
	c.until(func() error {
		list := c.server.request("$JS.API.JOB.LIST."+c.queue, `{"view":"removals"}`)
		return expect(decode[jsapi.JobListResponse](c.t, list).Removals[0].Undoing, false)
	})
	c.counts(object{"ready": 1})
}

func findsAUniqueJob(c *trial) {
	page := object{"unique": "page-7", "task": "echo", "tenant": "acme"}
	c.enqueue("echo", nil, object{"unique": "page-7"})
	c.enqueue("remote", nil, object{"unique": "page-7", "tenant": "acme"})
	for range 2 {
		c.manage("cancel_unique", page).fails("unknown_job")
		j := c.enqueue("echo", nil, object{"unique": "page-7", "tenant": "acme"})
		c.manage("cancel_unique", page).is(j.Seq)
		c.ends(j, "cancelled")
	}
}

func (r run) hasAttempts(limit int, last bool) {
	r.p.t.Helper()
	got := decode[struct {
		Max      int
		Last     bool
		Enqueued time.Time
	}](r.p.t, r.send("attempts").ok())
	equal(r.p.t, "the limit, and the last attempt", fmt.Sprint(got.Max, got.Last), fmt.Sprint(limit, last))
	equal(r.p.t, "enqueued within the hour", time.Since(got.Enqueued).Abs() < time.Hour, true)
}

func pausesAndRedrives(c *trial) {
	c.manage("pause", nil).ok()
	j := c.enqueue("remote", 1, object{"max_attempts": 2, "backoff_ms": 1})
	if c.start(); c.inMemory {
		c.send("advance", append(c.settings, object{"ms": 1000})...).ok()
	} else {
		equal(c.t, "held by", c.server.info(j.Seq).HeldBy, "paused")
	}
	c.counts(object{"ready": 1, "paused": true})
	c.manage("resume", nil).ok()
	c.kill(j)
	c.kill(c.enqueue("remote", 2, object{"tenant": "acme"}))
	c.kill(c.enqueue("remote", 3, object{"unique": "taken"}))
	c.add(object{"unique": "taken", "delay_ms": 3_600_000})
	c.counts(object{"dead": 3, "delayed": 1})
	c.manage("jobs", object{"state": "dead", "tenant": "acme"}).is(list{listedJob("remote", "dead", 2)})
	c.manage("purge", object{"state": "dead", "tenant": "acme"}).is(1)
	c.manage("redrive", object{"task": "echo"}).is(object{"redriven": 0, "skipped": 0})
	c.manage("redrive", object{"task": "remote"}).is(object{"redriven": 1, "skipped": 1})

	r := c.next()
	r.hasAttempts(2, false)
	c.manage("purge", nil).is(1)
	c.counts(object{"running": 1, "dead": 1})
	r.send("fail", object{"text": "busy"}).ok()
	r = c.next()
	r.hasAttempts(2, true)
	r.finish(nil)
	c.becomes(j, "done")
	c.manage("jobs", object{"state": "done"}).is(list{listedJob("remote", "done", 1)})
}

func redrivesOneJob(c *trial) {
	c.start()
	first, deleted := c.add(nil), c.add(object{"tenant": "acme"})
	second, duplicate := c.add(nil), c.add(object{"unique": "taken"})
	for _, j := range []job{first, deleted, second, duplicate} {
		c.kill(j)
	}
	delayed := c.add(object{"unique": "taken", "delay_ms": 3_600_000})
	c.manage("purge", object{"state": "dead", "tenant": "acme"}).is(1)
	delayed.send("redrive").fails("rejected", "delayed, not dead")
	deleted.send("redrive").fails("rejected", "has no dead letter")
	duplicate.send("redrive").fails("rejected", "was not redriven", "unique name")
	c.counts(object{"dead": 3, "delayed": 1})

	// The handle follows its job through a second death, and need not wait until the dead letter is stored.
	first.send("redrive").ok()
	c.next().send("permanent", object{"text": "still no such user"}).ok()
	c.ends(first, "dead", "still no such user")
	for _, concurrent := range []call{first.send("redrive"), second.send("redrive")} {
		concurrent.ok()
	}
	for range 2 {
		c.next().finish("sent")
	}
	for _, j := range []job{first, second} {
		c.becomes(j, "done")
		j.result().is("sent")
	}
	first.send("redrive").fails("rejected", "done, not dead")
	c.counts(object{"dead": 1, "delayed": 1})
}

func redrivesAWorkflow(c *trial) {
	c.start(object{"workflow": true})
	j := c.add(nil)
	r := c.next()
	r.send("step", object{"name": "charge", "value": 1}).is(object{"ran": true, "value": 1})
	r.send("permanent", object{"text": "no such address"}).ok()
	c.ends(j, "dead")
	j.send("redrive").ok()
	r = c.next()
	r.send("step", object{"name": "charge", "value": 2}).is(object{"ran": false, "value": 1})
	r.finish("shipped")
	c.becomes(j, "done")
	j.result().is("shipped")
}

// redrivesNoOtherJob replaces the dead-letter stream, which then reuses the sequence of a letter.
func redrivesNoOtherJob(c *trial) {
	c.start()
	old := c.add(nil)
	c.kill(old)
	letters := c.queue + "_DEAD"
	stream := decode[struct{ Config json.RawMessage }](c.t, c.server.request("$JS.API.STREAM.INFO."+letters, ""))
	c.server.request("$JS.API.STREAM.DELETE."+letters, "")
	contains(c.t, string(c.server.request("$JS.API.STREAM.CREATE."+letters, string(stream.Config))), `"created"`)
	other := c.add(nil)
	c.kill(other)
	equal(c.t, "the sequence of the new letter", c.server.info(other.Seq).DeadSeq, c.server.info(old.Seq).DeadSeq)
	old.send("redrive").fails("rejected", "has no dead letter")
	c.counts(object{"dead": 1})
}

func pagesThroughTenantsInSubjects(c *trial) {
	const jobs = 1100 // more than a page of a search
	c.server.request("$JS.API.JOB.DECLARE."+c.queue, `{"tenant_token":2}`)
	c.enqueueMany("mail.send", jobs, object{"value": 1}, object{"tenant": "acme"})
	j := c.enqueue("echo", nil, object{"tenant": "acme", "unique": "u"})
	found := decode[[]struct{ Task string }](c.t, c.manage("jobs", object{"task": "mail.send"}).ok())
	equal(c.t, "jobs", len(found), jobs)
	equal(c.t, "task", found[0].Task, "mail.send")
	c.manage("cancel_unique", object{"task": "echo", "tenant": "acme", "unique": "u"}).is(j.Seq)
	c.manage("purge", object{"task": "mail.send"}).is(jobs)
}

func resizesAWorker(c *trial) {
	c.start(object{"resizable": true})
	c.add(nil)
	first := c.nextRun()
	first.hasAttempts(30, false)
	c.server.holdfast("queue edit", "--max-deliver", "1")
	c.add(nil)
	c.manage("concurrency", object{"jobs": 0}).fails("invalid")
	c.manage("concurrency", object{"jobs": 5}).ok()
	second := c.nextRun()
	second.hasAttempts(1, true)

	c.manage("concurrency", object{"jobs": 1}).ok()
	c.enqueueMany("remote", 3, object{}, object{}) // for the pull that is still open
	c.counts(object{"running": 2, "ready": 3})
	first.finish(nil)
	c.counts(object{"running": 1, "ready": 3})
	second.finish(nil)
	c.attempt(1)
	c.counts(object{"running": 1, "ready": 2})
}

func TestManagementNeedsItsOwnPermissions(t *testing.T) {
	t.Parallel()
	address := startCluster(t, 1, "--nats-config", "testdata/permissions-0.4.0.conf").Nodes[0].Client
	together(t, libraries(), func(t *testing.T, l language) {
		q := queue{t: t, name: "EMAILS", url: "nats://" + address}
		// This user has every permission of the producer and the worker.
		p := q.start(l, patientCalls, "NATS_USER=parent", "NATS_PASSWORD=secret", "NATS_INBOX_PREFIX=_INBOX_parent")
		for method, verb := range managementVerbs {
			p.manage(method, nil).fails("permission", "$JS.API."+verb+".EMAILS")
		}
	})
}

var managementVerbs = map[string]string{
	"configure": "JOB.CONFIGURE", "pause": "JOB.CONFIGURE", "counts": "JOB.LIST", "jobs": "JOB.LIST",
	"redrive": "STREAM.REDRIVE", "purge": "JOB.SEARCH", "cancel": "JOB.SEARCH",
}

func TestWorkerWarnsOfLeftovers(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		q.request("$JS.API.JOB.DECLARE."+q.name, `{"service":"mail","tasks":["echo","retired"]}`)
		deploy := func(schedule string) (*program, call) {
			p := q.start(l, patientCalls)
			p.send("schedule", object{"task": "echo", "args": object{}, "name": schedule, "pattern": "@every 100h"}).ok()
			worker := p.work(object{"service": "mail", "tasks": list{"echo"}})
			return p, worker
		}
		old, stopped := deploy("digest")
		old.awaitLog("holdfast queue service rm " + q.name + " mail retired")
		j := old.enqueue("retired", nil, object{"delay_ms": 3_600_000})
		q.holdfast("queue service rm", "mail", "retired")
		equal(t, "consumer", q.info(j.Seq).Consumer, "workers")
		old.signal(syscall.SIGTERM)
		stopped.ok()
		current, _ := deploy("summary")
		current.awaitLog("holdfast schedule rm " + q.name + " digest")
		equal(t, "warnings", strings.Count(old.logged()+current.logged(), "run: holdfast"), 2)
	})
}
