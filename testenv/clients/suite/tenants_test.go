package suite

import (
	"maps"
	"strings"
	"testing"
)

func TestTenants(t *testing.T) {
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
		playCases(q, q.start(b.library, env...), b.inMemory, []parityCase{
			{"settings are merged and validated", configuresATenant},
			{"a paused tenant waits", pausesATenant},
			{"a full tenant takes no new work", fillsATenant},
			{"the workflow of a full tenant finishes", finishesTheWorkflowOfAFullTenant},
			{"a fan-out that has begun passes the limit", finishesAFanOutAboveTheLimit},
			{"the backlog counts after a downgrade", countsTheBacklogOfAnExemptTenant},
			{"a redrive reaches one tenant", redrivesATenant},
			{"an erase spares the neighbour", erasesATenant},
			{"one job is erased", erasesAJob},
		})
	})
}

// acme calls the handle of that tenant.
func (p *program) acme(method string, with object) call {
	p.t.Helper()
	arguments := object{"of_tenant": "acme"}
	maps.Copy(arguments, with)
	return p.manage(method, arguments)
}

// acmeHas requires these fields in the tenant's info, and otherwise those of an unknown tenant.
func (c *trial) acmeHas(some object) {
	c.t.Helper()
	want := object{"running": 0, "queued": 0, "paused": false, "services": object{}}
	maps.Copy(want, some)
	c.acme("info", nil).is(want)
}

func configuresATenant(c *trial) {
	c.acmeHas(nil)
	if !c.inMemory {
		c.server.request("$JS.API.JOB.DECLARE."+c.queue, `{"service":"gpu","tasks":["render"]}`)
	}
	c.acme("configure", object{"max_running": 20, "rate": "5/s", "burst": 3, "weight": 5, "max_jobs": 9}).ok()
	c.acme("configure", object{"service": "gpu", "max_running": 2}).ok()
	c.acme("configure", object{"max_running": "unlimited", "rate": "unlimited", "burst": nil}).ok()
	c.acme("configure", object{"rate": "5", "weight": 6}).fails("rejected", "rate")
	c.acme("configure", object{"weight": 101}).fails("invalid", "from 1 to 100")
	c.acme("configure", object{"service": "gpu", "weight": 2}).fails("invalid", "whole queue")
	c.manage("pause", object{"of_tenant": ""}).fails("invalid", "1 to 255 bytes")
	for _, action := range []string{"pause", "erase"} {
		c.manage(action, object{"of_tenant": "\ufeffacme"}).fails("invalid", "byte order mark")
	}
	c.acmeHas(object{
		"max_running": "unlimited", "rate": "unlimited", "weight": 5, "max_jobs": 9, "jobs": 0,
		"services": object{"gpu": object{"max_running": 2}},
	})
	c.acme("configure", object{"max_running": nil, "rate": nil, "weight": nil, "max_jobs": nil}).ok()
	c.acme("configure", object{"service": "gpu", "max_running": nil}).ok()
	c.acmeHas(nil)
}

func pausesATenant(c *trial) {
	c.acme("pause", nil).ok()
	waiting, other := c.add(ofAcme), c.add(object{"tenant": "other"})
	c.manage("resume", nil).ok()
	c.start()
	c.finishInOrder(other)
	c.acmeHas(object{"paused": true, "queued": 1})
	c.acme("resume", nil).ok()
	r := c.runOf(waiting, 1)
	c.acmeHas(object{"running": 1})
	r.finish(nil)
	c.becomes(waiting, "done")
}

func (c *trial) acmeIsFull() {
	c.t.Helper()
	failure := c.send("enqueue", object{"task": "remote", "args": object{}, "options": ofAcme}).fails("rejected", "stored jobs")
	equal(c.t, "the tenant is full", failure.TenantFull, true)
}

func fillsATenant(c *trial) {
	c.add(ofAcme) // it is older than the limit
	c.manage("configure", object{"tenant_max_jobs": 2}).ok()
	named := object{"tenant": "acme", "id": "once"}
	debounced := object{"tenant": "acme", "debounce": object{"name": "d", "delay_ms": 3_600_000}}
	first := c.add(named)
	c.add(debounced)
	c.acmeIsFull()
	equal(c.t, "duplicate", c.add(named).Duplicate, true)
	c.add(debounced)
	c.add(object{"tenant": "other"})
	for range 3 {
		c.add(nil)
	}
	jobs := list{object{"args": object{}, "options": ofAcme}, object{"args": object{}, "options": ofAcme}}
	bulk := c.send("enqueue_many", object{"task": "remote", "jobs": jobs, "strict": true}).fails("rejected", "2 of 2")
	equal(c.t, "the tenant of a bulk enqueue is full", bulk.TenantFull, true)
	c.acmeHas(object{"queued": 3, "jobs": 2})

	first.send("cancel").ok()
	c.add(ofAcme)
	c.acmeIsFull()
	c.acme("configure", object{"max_jobs": "unlimited"}).ok()
	c.add(ofAcme)
	c.acmeHas(object{"queued": 4, "max_jobs": "unlimited"})
}

func finishesTheWorkflowOfAFullTenant(c *trial) {
	c.acme("configure", object{"max_jobs": 1}).ok()
	parent := c.add(ofAcme)
	c.acmeIsFull()
	c.start(asWorkflow)
	items := object{"name": "all", "task": "echo", "items": list{object{"value": 1}, object{"value": 2}}}
	c.runOf(parent, 1).send("map", items)
	r := c.next()
	r.send("map", items).is(list{1, 2})
	r.finish(nil)
	c.becomes(parent, "done")
	c.acmeHas(object{"max_jobs": 1, "jobs": 0})
}

func finishesAFanOutAboveTheLimit(c *trial) {
	c.acme("configure", object{"max_jobs": 1}).ok()
	for range 3 {
		c.add(object{"tenant": "acme", "batches": list{"b"}})
	}
	c.add(object{"tenant": "acme", "after": list{"b"}})
	c.acmeIsFull()
	next := object{"tenant": "acme", "batches": list{"next"}}
	for range 2 { // a rejected member does not begin its batch
		c.send("enqueue", object{"task": "remote", "args": object{}, "options": next}).fails("rejected", "stored jobs")
	}
}

func countsTheBacklogOfAnExemptTenant(c *trial) {
	c.manage("configure", object{"tenant_max_jobs": 2}).ok()
	c.acme("configure", object{"max_jobs": "unlimited"}).ok()
	for range 3 {
		c.add(ofAcme)
	}
	c.acme("configure", object{"max_jobs": nil}).ok()
	c.acmeHas(object{"queued": 3, "jobs": 3})
	c.acmeIsFull()
}

func redrivesATenant(c *trial) {
	c.start()
	c.kill(c.add(object{"tenant": "other"}))
	own := c.add(ofAcme)
	c.kill(own)
	c.acme("redrive", object{"task": "echo"}).is(object{"redriven": 0, "skipped": 0})
	c.acme("redrive", nil).is(object{"redriven": 1, "skipped": 0})
	c.next().finish(nil)
	c.becomes(own, "done")
	c.counts(object{"dead": 1})
}

func erasesATenant(c *trial) {
	c.start(object{"on_failure": true})
	named := object{"tenant": "acme", "id": "order", "delay_ms": 3_600_000}
	var jobs []job
	for _, tenant := range []string{"other", "acme"} {
		done := c.add(object{"tenant": tenant})
		c.finishInOrder(done)
		dead := c.add(object{"tenant": tenant})
		c.kill(dead)
		c.next().finish(nil) // its failure task
		c.send("schedule", object{
			"task": "remote", "args": object{}, "name": tenant, "pattern": "@every 100h", "options": object{"tenant": tenant},
		}).ok()
		jobs = []job{done, dead, c.add(object{"tenant": tenant, "id": "order", "delay_ms": 3_600_000})}
	}
	c.counts(object{"dead": 2, "delayed": 2})
	c.acme("configure", object{"weight": 5}).ok()
	jobs = append(jobs, c.add(ofAcme))
	running := c.next()
	erase := c.acme("erase", nil)
	running.send("await_stop").wait()
	erase.ok()

	for _, j := range jobs {
		j.send("info").fails("unknown_job")
	}
	c.acmeHas(nil)
	c.counts(object{"dead": 1, "delayed": 1})
	c.manage("schedule_tenants", nil).is(list{"other"})
	for state, count := range map[string]int{"done": 2, "dead": 1, "cancelled": 0} {
		equal(c.t, "the neighbour's jobs that are "+state, len(decode[list](c.t, c.manage("jobs", object{"state": state}).ok())), count)
	}
	equal(c.t, "the ID is taken", c.add(named).Duplicate, false)

	const warning = "found no data of the tenant"
	equal(c.t, "the erase has warned", strings.Contains(c.logged(), warning), false)
	c.manage("erase", object{"of_tenant": "acne"}).ok()
	c.awaitLog(warning, "acne")
}

func erasesAJob(c *trial) {
	c.start(object{"on_failure": true})
	done, delayed := c.add(object{"id": "order"}), c.add(object{"delay_ms": 3_600_000})
	c.finishInOrder(done)
	dead := c.add(nil)
	c.kill(dead)
	c.next().finish(nil) // its failure task
	for _, j := range []job{done, delayed, dead, done} {
		j.send("erase").ok()
		j.send("info").fails("unknown_job")
	}
	c.counts(nil)
	equal(c.t, "the ID is taken", c.add(object{"id": "order", "delay_ms": 3_600_000}).Duplicate, false)
}
