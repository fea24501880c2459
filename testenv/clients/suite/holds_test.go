package suite

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

var ofAcme, ofOther = object{"tenant": "acme"}, object{"tenant": "other"}

// holding returns the fields of the command fail for an error with a hold.
func holding(scope string, ms int64) object {
	return object{"text": "HTTP 429", "hold": scope, "retry_ms": ms}
}

// usingAnAttempt has further fields of such an error.
var usingAnAttempt = object{"uses_attempt": true}

// rejectedWith returns the fields of the command fail for a 429 with this value of Retry-After, which may be nil.
func rejectedWith(retryAfter any) object {
	return object{"text": "HTTP 429", "hold": "tenant", "retry_after": retryAfter}
}

// holdsForAnHour returns a case in which Retry-After names a time in an hour.
func holdsForAnHour(retryAfter func() string) func(*trial) {
	return func(c *trial) {
		first, held := c.add(object{"max_attempts": 1}), c.add(nil)
		c.start()
		c.runOf(first, 1).send("fail", rejectedWith(retryAfter())).ok()
		c.becomes(first, "delayed")
		c.isHeld(held)
	}
}

// isHeld requires that a job is held for about an hour, and has used no attempt.
func (c *trial) isHeld(j job) {
	c.t.Helper()
	info := decode[jobInfo](c.t, j.send("info").ok())
	left := time.Until(info.Due).Round(time.Hour)
	equal(c.t, "the held job", fmt.Sprint(info.State, " ", info.HeldBy, " ", info.Attempts, left), "ready hold 0 1h0m0s")
}

// holdInStep fails the next try of a step with a hold that uses a try.
func (r run) holdInStep(name string, ms int64, options object) call {
	r.p.t.Helper()
	step := r.send("step", object{"name": name, "remote": true}, options)
	r.p.receive(r.p.tries, "a try of "+name)
	r.send("fail", holding("tenant", ms), usingAnAttempt).ok()
	return step
}

// failTries fails the next tries of a workflow's step. Each may be in a new run.
func (c *trial) failTries(options object, failures ...object) {
	c.t.Helper()
	var r run
	for len(failures) > 0 {
		c.until(func() error { return expect(len(c.runs)+len(c.tries) > 0, true) })
		if len(c.runs) > 0 {
			r = c.nextRun()
			r.send("step", object{"name": "call", "remote": true}, options)
			continue
		}
		c.receive(c.tries, "a try")
		r.send("fail", failures[0]).ok()
		failures = failures[1:]
	}
}

var holdCases = []parityCase{
	{"a last attempt holds its tenant, for at most an hour or until a resume", func(c *trial) {
		first, held := c.add(object{"tenant": "acme", "max_attempts": 1}), c.add(ofAcme)
		c.start()
		c.runOf(first, 1).send("fail", holding("tenant", 5*hourMS), usingAnAttempt).ok()
		c.ends(first, "dead", "HTTP 429")
		c.finishInOrder(c.add(ofOther))
		c.finishInOrder(c.add(nil))
		c.isHeld(held)
		c.manage("resume", nil).ok()
		c.finishInOrder(held)
	}},
	{"a hold of the queue stops later jobs of every tenant, but not their TTLs", func(c *trial) {
		first := c.add(ofAcme)
		c.start()
		c.runOf(first, 1).send("fail", holding("queue", hourMS)).ok()
		c.becomes(first, "delayed")
		held := c.add(object{"tenant": "other", "priority": "urgent", "delay_ms": 1})
		c.ends(c.add(object{"ttl_ms": 1000}), "cancelled")
		c.isHeld(held)
	}},
	{"a hold ends with its time", func(c *trial) {
		first, held := c.add(object{"max_attempts": 1}), c.add(nil)
		c.start()
		c.runOf(first, 1).send("fail", holding("tenant", 200), usingAnAttempt).ok()
		c.finishInOrder(held)
	}},
	{"a step holds although its error is caught, and no later hold shortens that", func(c *trial) {
		first, held := c.add(nil), c.add(nil)
		c.start(asWorkflow)
		r, oneTry := c.runOf(first, 1), object{"attempts": 1, "recover": true}
		r.holdInStep("long", hourMS, oneTry).fails("step_failed")
		r.holdInStep("short", 1, oneTry).fails("step_failed")
		r.finish(nil)
		c.finishInOrder(c.add(ofOther))
		c.isHeld(held)
	}},
	{"the last try of a workflow's step holds", func(c *trial) {
		first, held := c.add(ofAcme), c.add(ofAcme)
		c.start(asWorkflow)
		c.runOf(first, 1).holdInStep("call", hourMS, object{"attempts": 1})
		c.ends(first, "dead", "HTTP 429")
		c.isHeld(held)
	}},
	{"Retry-After has seconds", holdsForAnHour(func() string { return "3600" })},
	{"Retry-After has a date", holdsForAnHour(func() string { return time.Now().Add(time.Hour).UTC().Format(http.TimeFormat) })},
	{"without a usable delay, a hold ends after a second, and its job waits for its backoff", func(c *trial) {
		unusable := list{nil, "0", "-5", "soon", "Wed, 21 Oct 2015 07:28:00 GMT"}
		var jobs []job
		for range unusable {
			jobs = append(jobs, c.add(object{"backoff_ms": 2 * hourMS}))
		}
		c.start()
		began := time.Now()
		for i, retryAfter := range unusable {
			c.runOf(jobs[i], 1).send("fail", rejectedWith(retryAfter)).ok()
		}
		c.finishInOrder(c.add(nil))
		passed := max(time.Since(began), time.Duration(c.seconds)*time.Second)
		equal(c.t, "each hold has lasted a second", passed >= 5*time.Second, true)
		for _, j := range jobs {
			c.becomes(j, "delayed")
		}
	}},
	{"a hold uses no attempt", func(c *trial) {
		j := c.add(object{"max_attempts": 1, "backoff_ms": 1})
		c.start()
		c.runOf(j, 1).send("fail", rejectedWith(nil)).ok()
		c.runOf(j, 1).send("fail", rejectedWith("0.01")).ok()
		c.finishInOrder(j)
		if !c.inMemory {
			equal(c.t, "the stored errors", len(c.server.info(j.Seq).Errors), 2)
		}
	}},
	{"a hold uses no try, and the step keeps its other tries", func(c *trial) {
		j := c.add(object{"max_attempts": 1, "backoff_ms": 1})
		c.start(asWorkflow)
		c.failTries(object{"attempts": 2},
			rejectedWith("0.01"), object{"text": "HTTP 500"}, rejectedWith("0.01"), object{"text": "HTTP 503"})
		c.ends(j, "dead", "HTTP 503")
	}},
}

func configuresBursts(c *trial) {
	c.manage("configure", object{"burst": 10_001}).fails("invalid", "1 to 10,000")
	c.manage("configure", object{"burst": 5, "tenant_burst": 3}).ok()
	if c.inMemory {
		return
	}
	c.awaitLog("holdfast.burst") // has no rate yet
	c.manage("configure", object{"rate": "10/24h", "tenant_rate": "10/24h"}).ok()
	c.start()
	seqs := c.enqueueMany("echo", 4, object{"value": 1}, ofAcme)
	c.server.await(seqs[2], "done")
	equal(c.t, "the job after the tenant's burst", c.server.info(seqs[3]).HeldBy, "tenant_rate")
	seqs = c.enqueueMany("echo", 3, object{"value": 1}, ofOther)
	c.server.await(seqs[1], "done")
	equal(c.t, "the job after the queue's burst", c.server.info(seqs[2]).HeldBy, "rate")
	c.manage("configure", object{"burst": nil, "tenant_burst": nil}).ok()
	settings := c.server.request("$JS.API.CONSUMER.INFO."+c.queue+".workers", "")
	equal(c.t, "a burst is left", strings.Contains(string(settings), "burst"), false)
}

// An upstream answers the calls of one worker's jobs. From its first call on, it rejects those of acme for a time.
type upstream struct {
	queue
	worker  *program
	inSteps bool
	backlog []uint64

	reopens atomic.Pointer[time.Time]
	// The calls during the outage: those of acme, and those of other tenants.
	rejected, served atomic.Int64
}

func (u *upstream) serve(outage time.Duration) {
	p, seqs := u.worker, map[int]uint64{}
	for {
		select {
		case r := <-p.runs:
			seqs[r.Run] = r.Seq
			if u.inSteps {
				go u.callInStep(object{"run": r.Run})
			} else {
				u.answer(r.Run, r.Seq, outage)
			}
		case try := <-p.tries:
			u.answer(try.Run, seqs[try.Run], outage)
		case <-p.exited:
			return
		}
	}
}

func (u *upstream) callInStep(run object) {
	if _, ok := u.worker.try("step", run, object{"name": "call", "remote": true}); ok {
		u.worker.try("return", run)
	}
}

func (u *upstream) answer(run int, seq uint64, outage time.Duration) {
	end := time.Now().Add(outage)
	u.reopens.CompareAndSwap(nil, &end)
	do, fields := "return", object{}
	switch left := time.Until(*u.reopens.Load()); {
	case left <= 0:
	case seq > uint64(len(u.backlog)):
		u.served.Add(1)
	default:
		u.rejected.Add(1)
		do, fields = "fail", holding("tenant", left.Milliseconds()+1)
	}
	go u.worker.try(do, fields, object{"run": run})
}

const (
	killBeforeHolds = "leader kill at the first call"
	killAfterHolds  = "leader kill during the hold"
)

func TestHoldsSpareAnUpstream(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	if !soak {
		spareUpstreams(t, c, libraries(), killAfterHolds)
		return
	}
	for _, l := range languages {
		for _, fault := range []string{"no fault", killBeforeHolds, killAfterHolds} {
			t.Run(l.name+"/"+fault, func(t *testing.T) { spareUpstreams(t, c, []language{l}, fault) })
		}
	}
}

// spareUpstreams runs a queue of tasks and a queue of workflows for each language. At the small size, the outage outlasts
// the test, which then does not depend on the machine's speed.
func spareUpstreams(t *testing.T, c *process.Cluster, selected []language, fault string) {
	jobs, slots, outage := 30, 5, time.Hour
	if soak {
		jobs, slots, outage = 500, 50, 6*time.Second
	}
	var upstreams []*upstream
	for _, l := range selected {
		for _, inSteps := range []bool{false, true} {
			u := &upstream{queue: newQueueOn(t, c), inSteps: inSteps}
			u.worker = u.start(l, patientCalls)
			u.backlog = u.worker.enqueueMany("remote", jobs, object{"value": nil}, ofAcme)
			upstreams = append(upstreams, u)
		}
	}
	leader := leaderOf(t, c)
	for _, u := range upstreams {
		u.worker.work(object{"concurrency": slots, "workflow": u.inSteps})
	}
	for _, u := range upstreams {
		eventually(t, func() error { return expect(len(u.worker.runs) > 0, true) })
	}
	if fault == killBeforeHolds {
		check(t, leader.Kill())
	}
	for _, u := range upstreams {
		go u.serve(outage)
	}
	if fault == killAfterHolds {
		for _, u := range upstreams {
			eventually(t, func() error { return expect(u.info(u.backlog[jobs-1]).HeldBy, "hold") })
		}
		check(t, leader.Kill())
	}
	for _, u := range upstreams {
		u.worker.enqueueMany("remote", slots, object{"value": nil}, ofOther)
	}
	for _, u := range upstreams {
		if soak {
			u.awaitDone(uint64(jobs + slots))
		} else {
			eventually(t, func() error { return expect(u.served.Load() >= int64(slots), true) })
			equal(t, "the last job waits for", u.info(u.backlog[jobs-1]).HeldBy, "hold")
		}
		if !u.inSteps && u.worker.name != "go" { // Go logs the attempt as a field
			u.worker.awaitLog("failed and is held")
		}
		rejected, served := int(u.rejected.Load()), int(u.served.Load())
		t.Logf("%s, in steps %v: %d calls rejected, and %d of another tenant served", u.worker.name, u.inSteps, rejected, served)
		if rejected == 0 || rejected > slots+slots/5 || served < slots {
			t.Errorf("want 1 to %d rejected, and %d served", slots+slots/5, slots)
		}
	}
	if soak {
		check(t, processtest.Boot(t.Context(), c))
	}
}
