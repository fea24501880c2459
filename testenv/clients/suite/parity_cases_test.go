package suite

import (
	"strings"
	"time"
)

// refused has the error kinds of a mistake that some libraries find before they send it.
const refused = "invalid rejected"

func filler(size int) string { return strings.Repeat("x", size) }

func rejectsJob(options object, text string) func(*trial) {
	return func(c *trial) { c.tryEnqueue("remote", nil, options).fails("rejected", text) }
}

func rejectsSchedule(pattern, text string, fields ...object) func(*trial) {
	return func(c *trial) { c.schedule(pattern, fields...).fails("rejected", text) }
}

func startsAs(state string, options object) func(*trial) {
	return func(c *trial) { c.becomes(c.add(options), state) }
}

func waitCheckApprove(c *trial) {
	j := c.add(nil)
	c.start(asWorkflow)
	c.runOf(j, 1).send("wait_for", forAnHour("approval"))
	c.becomes(j, "delayed")
	j.deliver("signal", "approval", "yes")
	r := c.runOf(j, 1)
	r.send("wait_for", forAnHour("approval")).is(arrived("yes"))
	r.finish("approved")
	c.becomes(j, "done")
	j.result().is("approved")
}

// replaceSleepingWorkflow lets a debounced workflow save a step and sleep, and enqueues it again with a long delay.
func replaceSleepingWorkflow(c *trial, settings ...object) (sleeping, next job) {
	sleeping = c.add(object{"debounce": object{"name": "d", "delay_ms": 1}})
	c.start(append(settings, asWorkflow)...)
	r := c.runOf(sleeping, 1)
	r.runStep("reserve", "stock")
	r.send("sleep", forAnHour("packing"))
	c.becomes(sleeping, "delayed")
	return sleeping, c.add(object{"debounce": object{"name": "d", "delay_ms": hourMS}})
}

// replacedWhileItRuns requires a state of a workflow that is replaced before its first step, and then ends its run.
func replacedWhileItRuns(state, do string, fields object, settings ...object) func(*trial) {
	return func(c *trial) {
		j := c.add(object{"debounce": object{"name": "d", "delay_ms": 1}})
		c.start(append(settings, asWorkflow)...)
		r := c.runOf(j, 1)
		c.add(object{"debounce": object{"name": "d", "delay_ms": hourMS}})
		r.runStep("reserve", "stock")
		r.send(do, fields)
		c.becomes(j, state)
	}
}

// finishesIfReplaced requires that a replaced workflow continues, also after a redrive, and that its successor runs too.
func finishesIfReplaced(settings ...object) func(*trial) {
	return func(c *trial) {
		sleeping, next := replaceSleepingWorkflow(c, settings...)
		sleeping.send("run_now").ok()
		r := c.runOf(sleeping, 1)
		r.savedStep("reserve", "stock")
		r.send("permanent", object{"text": "broken"})
		c.becomes(sleeping, "dead")
		sleeping.send("redrive").ok()
		c.next().finish("shipped")
		c.becomes(sleeping, "done")
		c.becomes(next, "delayed")
		next.send("run_now").ok()
		c.finishInOrder(next)
	}
}

var cancelsIfReplaced = object{"on_replace": "cancel"}

type parityCase struct {
	name string
	play func(c *trial)
}

// Each case must leave no job that runs later.
var parityCases = []parityCase{
	{"priority 10", func(c *trial) { c.tryEnqueue("remote", nil, object{"priority": 10}).fails(refused, "9") }},
	{"a delay beyond the TTL", rejectsJob(object{"delay_ms": hourMS, "ttl_ms": 60_000}, "expire first")},
	{"a time beyond the TTL", rejectsJob(object{"at": time.Now().Add(48 * time.Hour).Truncate(time.Second), "ttl_ms": 60_000}, "expire first")},
	{"a delay of over a year", rejectsJob(object{"delay_ms": 9000 * hourMS}, "8784h")},
	{"a time in over a year", rejectsJob(object{"at": "2200-01-01T00:00:00Z"}, "366 days")},
	{"a backoff of over a year", rejectsJob(object{"backoff_ms": 9000 * hourMS}, "Holdfast-Backoff")},
	{"no attempts", rejectsJob(object{"max_attempts": 0}, "1 to 10000")},
	{"a timeout below a second", rejectsJob(object{"timeout_ms": 500}, "from 1s")},
	{"a TTL below a second", rejectsJob(object{"ttl_ms": 500}, "TTL")},
	{"a long key", rejectsJob(object{"key": filler(256)}, "255 bytes")},
	{"an empty ID", func(c *trial) { c.tryEnqueue("remote", nil, object{"id": ""}).fails(refused, "Holdfast-Id") }},
	{"reuse without an ID", rejectsJob(object{"reuse_id": true}, "needs Holdfast-Id")},
	{"a negative delay", startsAs("ready", object{"delay_ms": -5})},
	{"a time in the past", startsAs("ready", object{"at": "2020-01-01T00:00:00Z"})},
	{"a delay within the TTL", startsAs("delayed", object{"delay_ms": hourMS, "ttl_ms": 2 * hourMS})},
	{"one bad job among many", func(c *trial) {
		jobs := list{object{"args": object{}, "options": object{"max_attempts": 10_001}}, object{"args": object{}}}
		c.send("enqueue_many", object{"task": "remote", "jobs": jobs, "strict": true}).fails("rejected", "1 of 2")
		c.holds(1)
	}},

	{"bad signals and messages", func(c *trial) {
		j := c.add(nil)
		for _, do := range []string{"signal", "send"} {
			j.send(do, object{"name": "a b", "value": 1}).fails(refused)
		}
	}},

	{"hour 25", rejectsSchedule("0 25 * * *", `bad hour "25"`)},
	{"four fields", rejectsSchedule("0 8 * *", "five or six")},
	{"a falling range", rejectsSchedule("0 17-9 * * *", "bad hour")},
	{"a step of zero", rejectsSchedule("*/0 * * * *", "bad minute")},
	{"the last day of Quartz", rejectsSchedule("0 0 L * *", "bad day of month")},
	{"February 30", rejectsSchedule("0 0 30 2 *", "")},
	{"an interval below a second", rejectsSchedule("@every 10ms", "at least 1s")},
	{"a schedule in the past", rejectsSchedule("@at 2020-01-01T00:00:00Z", "")},
	{"an unknown zone", rejectsSchedule("@daily", "Mars/Olympus", object{"time_zone": "Mars/Olympus"})},
	{"an interval with a zone", rejectsSchedule("@every 1h", "no time zone", object{"time_zone": "UTC"})},
	{"a schedule with an ID", rejectsSchedule("@daily", "cannot be combined", object{"options": object{"id": "a"}})},
	{"valid patterns", func(c *trial) {
		for _, pattern := range []string{"0 8 * * FRI-sun", "5/10 0 9-17/2 * jan,6 7", "0 0 29 2 *", "@weekly", "@every 2 days"} {
			c.schedule(pattern).ok()
		}
	}},
	{"a schedule fires, and skips while its job waits", func(c *trial) {
		c.schedule("* * * * * *").ok()
		c.start()
		c.next().send("snooze", object{"ms": hourMS}).ok()
		c.finishInOrder(c.add(object{"delay_ms": 1500}))
	}},

	{"an unknown batch", rejectsJob(object{"after": list{"b"}}, "unknown batch")},
	{"a job's own batch", rejectsJob(object{"batches": list{"b"}, "after": list{"b"}}, "")},
	{"five batches", rejectsJob(object{"batches": list{"a", "b", "c", "d", "e"}}, "Holdfast-Batch")},
	{"run on failure without a batch", rejectsJob(object{"run_on_failure": true}, "Holdfast-After")},
	{"a batch of another tenant", func(c *trial) {
		c.add(object{"batches": list{"b"}, "tenant": "acme"})
		rejectsJob(object{"after": list{"b"}}, "unknown batch")(c)
	}},
	{"a closed batch", func(c *trial) {
		member := object{"batches": list{"b"}, "id": "a"}
		c.add(member)
		c.becomes(c.add(object{"after": list{"b"}}), "waiting")
		rejectsJob(object{"batches": list{"b"}}, "is closed")(c)
		equal(c.t, "a repeated member is a duplicate", c.add(member).Duplicate, true)
	}},
	{"a failed member", func(c *trial) {
		member := c.add(object{"batches": list{"b"}})
		dies, runs := c.add(object{"after": list{"b"}}), c.add(object{"after": list{"b"}, "run_on_failure": true})
		c.start()
		c.runOf(member, 1).send("permanent", object{"text": "broken"})
		c.finishInOrder(runs)
		c.ends(dies, "dead", "dependency")
	}},
	{"fan-outs", func(c *trial) {
		some, none := c.send("fan_out", object{"items": list{object{"value": 1}, object{"value": 2}}}).job(), c.send("fan_out").job()
		c.start()
		c.becomes(some, "done")
		some.result().is(list{1, 2})
		c.becomes(none, "done")
	}},

	{"a retry keeps its steps", func(c *trial) {
		j := c.add(object{"backoff_ms": 1})
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		r.runStep("charge", 1)
		r.send("fail", object{"text": "busy"})
		r = c.runOf(j, 2)
		r.savedStep("charge", 1)
		r.finish(nil)
		equal(c.t, "attempts", c.becomes(j, "done").Attempts, 2)
	}},
	{"the last attempt, and the failure task", func(c *trial) {
		j := c.add(object{"backoff_ms": 1, "max_attempts": 2})
		c.start(object{"on_failure": true})
		c.runOf(j, 1).send("fail", object{"text": "first"})
		c.runOf(j, 2).send("fail", object{"text": "second"})
		undo := c.next()
		equal(c.t, "reason", undo.Failure.Reason, "nak")
		undo.finish(nil)
		c.ends(j, "dead", "second")
	}},
	{"a backoff keeps the key, until run now", func(c *trial) {
		first, second := c.add(object{"key": "k", "backoff_ms": 2 * hourMS}), c.add(object{"key": "k"})
		c.start()
		c.runOf(first, 1).send("fail", object{"text": "busy"})
		equal(c.t, "attempts", c.becomes(first, "delayed").Attempts, 1)
		c.becomes(second, "blocked")
		first.send("run_now").ok()
		c.runOf(first, 2).finish(nil)
		c.finishInOrder(second)
	}},
	{"the handler's delay replaces the backoff", func(c *trial) {
		j := c.add(object{"backoff_ms": 2 * hourMS})
		c.start()
		c.runOf(j, 1).send("fail", object{"text": "busy", "retry_ms": -5})
		c.runOf(j, 2).finish(nil)
	}},
	{"a negative snooze uses no attempt", func(c *trial) {
		j := c.add(object{"max_attempts": 1})
		c.start()
		c.runOf(j, 1).send("snooze", object{"ms": -5})
		c.finishInOrder(j)
	}},
	{"a timeout stops the handler", func(c *trial) {
		c.start()
		c.finishInOrder(c.add(nil)) // the worker is ready, so the next job starts in time
		j := c.add(object{"timeout_ms": 2000, "max_attempts": 1})
		c.runOf(j, 1).send("await_stop").ok()
		c.ends(j, "dead")
	}},
	{"a cancel stops the handler", func(c *trial) {
		j := c.add(nil)
		c.start()
		r := c.runOf(j, 1)
		j.send("run_now").fails("rejected", "is running")
		j.send("cancel").ok()
		r.send("await_stop").ok()
		c.ends(j, "cancelled")
	}},
	{"a TTL expires", func(c *trial) {
		c.add(object{"key": "k", "delay_ms": hourMS})
		c.start()
		c.ends(c.add(object{"key": "k", "ttl_ms": 1000}), "cancelled")
	}},

	{"priorities, also of a later job", func(c *trial) {
		low, normal, high := c.add(object{"priority": 0}), c.add(nil), c.add(object{"priority": "high"})
		c.start()
		r, urgent := c.runOf(high, 1), c.add(object{"priority": 9})
		r.finish(nil)
		c.finishInOrder(urgent, normal, low)
	}},
	{"the holder of a key inherits priority", func(c *trial) {
		other, holder := c.add(nil), c.add(object{"key": "k", "priority": "low"})
		urgent := c.add(object{"key": "k", "priority": "urgent"})
		c.start()
		r := c.runOf(holder, 1)
		other.send("cancel").ok()
		r.finish(nil)
		c.finishInOrder(urgent)
	}},
	{"a delayed job holds its key within its tenant", func(c *trial) {
		first, second := c.add(object{"key": "k", "delay_ms": hourMS}), c.add(object{"key": "k"})
		c.becomes(c.add(object{"key": "k", "tenant": "acme"}), "ready")
		second.send("run_now").ok()
		c.becomes(second, "blocked")
		first.send("cancel").ok()
		c.becomes(second, "ready")
	}},
	{"run now ends the wait for a batch", func(c *trial) {
		c.add(object{"batches": list{"b"}, "delay_ms": hourMS})
		waiter := c.add(object{"after": list{"b"}})
		waiter.send("run_now").ok()
		c.start()
		c.finishInOrder(waiter)
	}},
	{"run now runs a workflow that waits without a deadline", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow, object{"tasks": list{"remote"}})
		c.runOf(j, 1).send("map", object{"name": "m", "task": "echo", "items": list{object{}}})
		c.becomes(j, "waiting")
		j.send("run_now").ok()
		c.runOf(j, 1).send("map", object{"name": "m", "task": "echo", "items": list{object{}}})
		c.becomes(j, "waiting")
		j.send("cancel").ok()
	}},
	{"a job that has ended", func(c *trial) {
		j := c.add(object{"id": "a", "unique": "u"})
		equal(c.t, "its unique name is taken", c.add(object{"unique": "u"}).Duplicate, true)
		c.start()
		c.finishInOrder(j)
		c.holds(0)
		j.send("run_now").fails("rejected", "ended")
		j.send("signal", object{"name": "a", "value": 1}).fails("rejected", "ended")
		equal(c.t, "its ID is taken", c.add(object{"id": "a", "reuse_id": true}).Duplicate, true)
		c.finishInOrder(c.add(object{"unique": "u"}))
	}},
	{"the ID of a cancelled job", func(c *trial) {
		c.add(object{"id": "a"}).send("cancel").ok()
		equal(c.t, "duplicate", c.add(object{"id": "a"}).Duplicate, true)
		equal(c.t, "duplicate with reuse", c.add(object{"id": "a", "reuse_id": true}).Duplicate, false)
		c.send("info", object{"job_id": "b"}).fails("unknown_job")
	}},
	{"a debounce ends at its longest wait", func(c *trial) {
		options := object{"debounce": object{"name": "d", "delay_ms": hourMS, "max_ms": 100}}
		first, second := c.add(options), c.add(options)
		c.ends(first, "cancelled", "replaced")
		c.start()
		c.finishInOrder(second)
	}},
	{"a replaced workflow is cancelled", func(c *trial) {
		sleeping, _ := replaceSleepingWorkflow(c, cancelsIfReplaced)
		c.ends(sleeping, "cancelled", "replaced")
	}},
	{"a replaced workflow finishes", finishesIfReplaced()},
	{"a replaced workflow finishes with the option", finishesIfReplaced(object{"on_replace": "finish"})},
	{
		"a workflow that is replaced in its first run sleeps",
		replacedWhileItRuns("cancelled", "sleep", forAnHour("packing"), cancelsIfReplaced),
	},
	{
		"a workflow that is replaced in its first run fails",
		replacedWhileItRuns("cancelled", "permanent", object{"text": "x"}, cancelsIfReplaced),
	},
	{"a workflow that is replaced in its first step continues", replacedWhileItRuns("delayed", "sleep", forAnHour("packing"))},
	{
		"a workflow that is replaced in its first run finishes",
		replacedWhileItRuns("delayed", "sleep", forAnHour("packing"), object{"on_replace": "finish"}),
	},
	{"a firing has its time, also after a redrive", func(c *trial) {
		at := time.Now().Add(5 * time.Second).Truncate(time.Second) // the first request also creates the queue
		c.schedule("@at " + at.Format(time.RFC3339)).ok()
		c.start()
		r := c.next()
		r.send("scheduled_at").is(at.UnixMilli())
		r.send("permanent", object{"text": "broken"})
		c.until(func() error {
			return expect(decode[jobInfo](c.t, c.send("info", object{"seq": r.Seq}).ok()).State, "dead")
		})
		c.send("redrive", object{"seq": r.Seq}).ok()
		r = c.next()
		r.send("scheduled_at").is(at.UnixMilli())
		r.finish(nil)
		r = c.runOf(c.add(nil), 1)
		r.send("scheduled_at").is(0)
		r.finish(nil)
	}},
	{"a message with a known ID after the end", func(c *trial) {
		j, message := c.add(nil), object{"name": "chat", "value": 1, "message_id": "m"}
		j.send("send", message).is(object{"duplicate": false})
		j.send("cancel").ok()
		j.send("send", message).is(object{"duplicate": true})
		j.send("send", message, object{"message_id": "other"}).fails("rejected", "ended")
	}},
	{"wait, check, approve", waitCheckApprove},
}
