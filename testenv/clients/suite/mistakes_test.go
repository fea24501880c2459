package suite

import (
	"strings"
	"testing"
)

// Each check has a queue of its own. They share a program, because starting it costs more than they do.
func TestMistakes(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		p := newQueue(t).launch(l)
		for _, scenario := range []func(queue, *program){
			numericID, forgottenTenant, sameIDInTwoTenants, jobOfAnotherTenant, queueInAnotherCase, ambiguousPatterns,
			unsendableJobs, hostileText,
		} {
			q := newQueue(t)
			p.queue = q.name
			scenario(q, p)
		}
	})
}

func numericID(q queue, p *program) {
	named, _, third := p.enqueue("echo", 1, object{"id": "3"}), p.enqueue("echo", 2, nil), p.enqueue("echo", 3, nil)
	find := func(by object) uint64 { return p.send("info", by).job().Seq }
	equal(q.t, "the job with the ID 3", find(object{"job_id": "3"}), named.Seq)
	equal(q.t, "the job with the sequence 3", find(object{"seq": 3}), third.Seq)
	if p.name != "go" { // Go has only the explicit forms
		p.send("cancel", object{"number": 3}).fails("invalid", "ID", "sequence")
		equal(q.t, "stored jobs", q.state("").Messages, 3)
	}
}

func forgottenTenant(q queue, p *program) {
	q.holdfast("queue add", "--subjects", strings.ToLower(q.name)+".*.>", "--tenant-token", "2")
	p.tryEnqueue("billing.run", 1, nil).fails("invalid rejected", "tenant")
	j := p.enqueue("billing.run", 1, object{"tenant": "acme"})
	equal(q.t, "the tenant", q.info(j.Seq).Tenant, "acme")
	p.tryEnqueue("billing.run", 1, nil).fails("invalid rejected", "tenant")
	equal(q.t, "stored jobs", q.state("").Messages, 1)
}

func sameIDInTwoTenants(q queue, p *program) {
	for _, tenant := range []string{"acme", "globex"} {
		j := p.enqueue("echo", tenant, object{"tenant": tenant, "id": "invoice", "batches": list{"month"}})
		equal(q.t, "the tenant", q.info(j.Seq).Tenant, tenant)
	}
}

func jobOfAnotherTenant(q queue, p *program) {
	j := p.enqueue("echo", 1, object{"tenant": "bolt"})
	p.manage("purge", object{"tenant": ""}).fails("invalid")
	if p.name != "go" { // it has no null
		p.manage("purge", object{"tenant": nil}).fails("invalid")
	}
	for _, do := range []string{"info", "result", "cancel"} {
		p.send(do, object{"seq": j.Seq, "tenant": "acme"}).fails("unknown_job", "acme")
	}
	equal(q.t, "the tenant's own job", p.send("info", object{"seq": j.Seq, "tenant": "bolt"}).job().Seq, j.Seq)
	equal(q.t, "stored jobs", q.state("").Messages, 1)
}

func queueInAnotherCase(q queue, p *program) {
	q.holdfast("queue add")
	p.queue = strings.ToLower(q.name)
	j := p.enqueue("echo", 1, nil)
	j.send("cancel").ok()
	q.await(j.Seq, "cancelled")
	p.awaitLog("differs only in case")
}

func ambiguousPatterns(q queue, p *program) {
	for _, pattern := range []string{"0 12 * * ? *", "*/90 * * * *", "@every 3M"} {
		p.send("schedule", object{"task": "echo", "args": object{}, "name": "report", "pattern": pattern}).
			fails("rejected", "ambiguous")
	}
	equal(q.t, "stored schedules", q.state("").Messages, 0)
}

func unsendableJobs(q queue, p *program) {
	p.enqueue(text(255), 1, nil)
	p.tryEnqueue(text(256), 1, nil).fails("invalid", "255")
	p.tryEnqueue(strings.Repeat("é", 128), 1, nil).fails("invalid", "255")
	p.send("enqueue", object{"task": "echo", "args": object{}, "options": object{}, "invalid": true}).fails("invalid")
	equal(q.t, "stored jobs", q.state("").Messages, 1)
}

func hostileText(q queue, p *program) {
	p.work(object{"tasks": list{"remote"}})
	j := p.enqueue("remote", nil, object{"max_attempts": 1})
	p.attempt(1).send("fail", object{"text": "müller \x1b[2J \u009b2J \r\nforged line"}).ok()
	j.result().fails("dead", "müller")
	p.awaitLog("forged line")
	if log := p.logged(); strings.ContainsAny(log, "\x1b\u009b\r") || strings.Contains(log, "\nforged") {
		q.t.Errorf("the log has the error's control characters: %q", log)
	}
}

// A producer is deployed before its workers. Only Python cannot call a handler with an argument that it does not declare.
func TestNewArgumentKillsNoJob(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.launch(l)
		p.work()
		seq := p.enqueueMany("double", 1, object{"number": 2, "rounding": "up"}, object{"max_attempts": 1})[0]
		want := "done"
		if strings.HasPrefix(l.name, "python") {
			want = "delayed"
			p.awaitLog("rounding")
		}
		equal(t, "the state", q.await(seq, "done", "delayed", "dead").State, want)
	})
}
