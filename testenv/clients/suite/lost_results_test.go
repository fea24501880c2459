package suite

import "testing"

// The cases of TestClientsAgreeWithTheServer in which finished work has a value that cannot be stored.

var withUndo = object{"workflow": true, "on_failure": true}

var unstorable = []object{{"value": ofBytes(maxValue + 1)}, {"value": filler(9 << 20)}, {"invalid": true}}

// losesResult requires that a job is done, and that its reader gets an error.
func (c *trial) losesResult(j job, cause string) {
	c.t.Helper()
	c.becomes(j, "done")
	j.result().fails("result_lost", "is done", "not stored", cause)
}

// hasNoFailureJob requires that the next job follows j, and so that nothing was enqueued at its end.
func (c *trial) hasNoFailureJob(j job) {
	c.t.Helper()
	equal(c.t, "the next sequence", c.add(object{"delay_ms": 100 * hourMS}).Seq, j.Seq+1)
}

func returnsUnstorableResults(settings object) func(*trial) {
	return func(c *trial) {
		c.start(settings)
		for _, value := range unstorable {
			j := c.add(nil)
			c.runOf(j, 1).send("return", value).ok()
			c.losesResult(j, "")
			c.hasNoFailureJob(j)
		}
	}
}

var lostResultCases = []parityCase{
	{"a task that returns is done", returnsUnstorableResults(object{"on_failure": true})},
	{"a workflow that returns is done", returnsUnstorableResults(withUndo)},
	{"a step with a lost value has run, and is not undone", func(c *trial) {
		c.start(withUndo)
		for _, value := range unstorable {
			j := c.add(nil)
			c.runOf(j, 1).send("step", object{"name": "charge", "recover": true}, value)
			c.ends(j, "dead", "charge", "not stored")
			c.hasNoFailureJob(j)
			j.send("redrive").ok()
			c.next().send("step", object{"name": "charge", "value": "a second charge"})
			c.ends(j, "dead", "charge", "not stored")
		}
	}},
	{"a map fails over a child's lost result, and is not undone", func(c *trial) {
		j := c.add(nil)
		c.start(withUndo)
		call := object{"name": "parts", "task": "remote", "items": arguments(1), "recover": true}
		c.runOf(j, 1).send("map", call)
		c.next().send("return", object{"invalid": true}).ok()
		c.next().send("map", call)
		c.ends(j, "dead", "parts", "not stored")
		c.hasNoFailureJob(job{Seq: j.Seq + 1})
	}},
	{"long progress is cut to one line", func(c *trial) {
		j := c.add(nil)
		c.start()
		r := c.runOf(j, 1)
		r.send("progress", object{"text": "two\nlines" + filler(600)}).ok()
		r.finish(nil)
		c.becomes(j, "done")
		if !c.inMemory {
			equal(c.t, "the progress", c.server.info(j.Seq).Progress, "two lines"+filler(512-9))
		}
	}},
}

// A queue may have the stored value "false" for holdfast.large_results, which limits the result of a task to 64 KiB.
func TestJoinFailsOverAResultAboveItsQueuesLimit(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		c := &trial{program: q.start(l), server: q}
		large := c.enqueue("echo", filler(70_000), nil)
		join := c.send("fan_out", object{"items": list{object{"value": 1}, object{"value": filler(70_000)}}}).job()
		q.request("$JS.API.JOB.CONFIGURE."+q.name, `{"queue":{"holdfast.large_results":"false"}}`)
		c.start()
		c.losesResult(large, "70002 bytes")
		c.ends(join, "dead", "not stored")
	})
}
