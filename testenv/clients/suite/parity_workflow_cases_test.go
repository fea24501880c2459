package suite

import "fmt"

func debounced(delayMS int) object {
	return object{"debounce": object{"name": "d", "delay_ms": delayMS}}
}

// undoesReplaced requires that a job is cancelled by its replacement, and that its failure job sees its step.
func (c *trial) undoesReplaced(j job) {
	c.t.Helper()
	r := c.next()
	equal(c.t, "the failure", fmt.Sprint(r.Failure.State, " ", r.Failure.Reason), "cancelled replaced")
	equal(c.t, "its steps", encode(c.t, r.Failure.Steps), `{"reserve":"stock"}`)
	r.finish(nil)
	c.ends(j, "cancelled", "replaced")
}

// missMessages returns the run of a job whose receive has timed out before the messages arrived.
func (c *trial) missMessages(j job, messages ...string) run {
	c.t.Helper()
	r := c.runOf(j, 1)
	r.runStep("greet", "hello")
	r.send("receive", fromChat("question"))
	c.becomes(j, "delayed")
	j.send("run_now").fails("rejected", "would time out")
	j.send("end_wait", object{"name": "question"}).ok()
	r = c.runOf(j, 1)
	r.savedStep("greet", "hello")
	equal(c.t, "received", decode[struct{ Received bool }](c.t, r.send("receive", fromChat("question")).ok()).Received, false)
	for _, text := range messages {
		j.deliver("send", "chat", text)
	}
	return r
}

// workflowCases are the parityCases about debounces and late messages under the default options.
var workflowCases = []parityCase{
	{"a replaced workflow that has only waited is cancelled", func(c *trial) {
		timer := c.add(debounced(1))
		c.start(withFailureTask)
		c.runOf(timer, 1).send("sleep", forAnHour("idle"))
		c.becomes(timer, "delayed")
		next := c.add(debounced(1))
		c.ends(timer, "cancelled", "replaced")
		c.finishInOrder(next)
	}},
	{"a replaced workflow that restarts is cancelled and undone", func(c *trial) {
		j := c.add(debounced(1))
		c.start(withFailureTask)
		r := c.runOf(j, 1)
		r.runStep("reserve", "stock")
		c.add(debounced(hourMS))
		r.send("restart", object{"args": object{}})
		c.undoesReplaced(j)
	}},
	{"a replaced workflow that waits without a deadline is cancelled and undone", func(c *trial) {
		j := c.add(debounced(1))
		c.start(withFailureTask)
		r := c.runOf(j, 1)
		r.runStep("reserve", "stock")
		r.send("wait_for", object{"name": "paid", "forever": true})
		c.becomes(j, "delayed")
		c.add(debounced(hourMS))
		r = c.runOf(j, 1)
		r.savedStep("reserve", "stock")
		r.send("wait_for", object{"name": "paid", "forever": true})
		c.undoesReplaced(j)
	}},
	{"a replaced workflow waits for its children", func(c *trial) {
		j := c.add(debounced(1))
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		c.add(debounced(hourMS))
		r.send("map", object{"name": "parcels", "task": "remote", "items": arguments(1)})
		c.next().finish("T1")
		c.finishInOrder(j)
	}},
	{"the key of a step outlasts a redrive, and differs between steps and rounds", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		keyOf := func(r run, step string) string {
			return decode[string](c.t, r.send("step_key", object{"name": step}).ok())
		}
		r := c.runOf(j, 1)
		failure := <-r.send("step_key", object{"name": "charge", "text": "declined"}).reply
		r.send("permanent", object{"text": "declined"})
		c.ends(j, "dead")
		j.send("redrive").ok()

		r = c.next()
		charge, ship := keyOf(r, "charge"), keyOf(r, "ship")
		contains(c.t, failure.Error.Message, charge)
		r.send("restart", object{"args": object{}})
		r = c.next()
		keys := map[string]bool{charge: true, ship: true, keyOf(r, "charge"): true}
		equal(c.t, "the different keys", len(keys), 3)
		r.finish(nil)
	}},
	{"late messages withdraw the last timeout", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		c.missMessages(j, "one", "two").finish("idle")
		r := c.runOf(j, 1)
		r.savedStep("greet", "hello")
		r.send("receive", fromChat("question")).is(arrived("one"))
		r.send("receive", fromChat("further")).is(arrived("two"))
		r.finish("answered")
		c.becomes(j, "done")
		j.result().is("answered")
	}},
	{"messages before a later step become a dead letter", func(c *trial) {
		j := c.add(object{"id": "chat", "key": "k"})
		c.start(withFailureTask)
		r := c.missMessages(j, "one")
		r.runStep("summarize", "nothing")
		r.finish("idle")
		c.becomes(j, "done")
		j.result().is("idle")
		c.awaitLog("dead letter of job 2")
		letter := object{"seq": 2}
		c.send("result", letter).fails("dead", "unread messages", "cannot be redriven")
		c.send("redrive", letter).fails("rejected", "a job that is done")
		c.send("redrive_anew", letter).fails("rejected", "a job that is done")
		c.finishInOrder(c.add(object{"key": "k"})) // no failure job runs, and the letter holds no key
		c.send("result", object{"job_id": "chat"}).is("idle")
	}},
	{"a message of a topic that was never awaited", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		r := c.missMessages(j)
		j.deliver("send", "other", "one")
		r.finish("idle")
		c.becomes(j, "done")
		c.send("info", object{"seq": 2}).fails("unknown_job")
	}},
}
