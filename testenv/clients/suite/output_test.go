package suite

import (
	"fmt"
	"strings"
	"testing"
)

// A transcript is the value of the command follow.
type transcript struct {
	Lines []struct {
		Topic, Level string
		Value        any
		Attempt      int
	}
	Gap, Incomplete bool
	State           string
}

func (c call) transcript() transcript {
	c.p.t.Helper()
	return decode[transcript](c.p.t, c.ok())
}

func (t transcript) String() string {
	var words []string
	for _, line := range t.Lines {
		if line.Topic == "log" {
			words = append(words, fmt.Sprintf("%s#%d:%v", line.Level, line.Attempt, line.Value))
		} else {
			words = append(words, fmt.Sprint(line.Value))
		}
	}
	if t.Gap || t.Incomplete {
		words = append(words, "(incomplete)")
	}
	return strings.Join(append(words, "("+t.State+")"), " ")
}

func (c call) shows(want string) {
	c.p.t.Helper()
	equal(c.p.t, c.p.name+": the output", c.transcript().String(), want)
}

func (r run) emit(values ...any) {
	r.p.t.Helper()
	for _, value := range values {
		r.send("emit", object{"topic": "token", "value": value}).ok()
	}
}

func (r run) log(text string) {
	r.p.t.Helper()
	r.send("log", object{"text": text}).ok()
}

// enterStep returns once the run's commands go to the function of a step.
func (r run) enterStep(name string, fields ...object) call {
	r.p.t.Helper()
	step := r.send("step", append(fields, object{"name": name, "remote": true})...)
	r.p.receive(r.p.tries, "the function of "+name)
	return step
}

func (r run) emitInStep(name string, value any) {
	r.p.t.Helper()
	step := r.enterStep(name)
	r.emit(value)
	r.finish(nil)
	step.ok()
}

func (c *trial) endsWithOutput(j job, state, want string) {
	c.t.Helper()
	c.becomes(j, state)
	j.send("follow").shows(want + " (" + state + ")")
	j.send("follow", object{"reconnect": 1}).shows(want + " (" + state + ")")
}

// outputCases hold on the server, and on the test clients.
var outputCases = []parityCase{
	{"a retried task keeps only its log", func(c *trial) {
		j := c.add(nil)
		c.start()
		r := c.runOf(j, 1)
		r.emit("withdrawn")
		r.log("timeout")
		r.send("fail", object{"text": "timeout", "retry_ms": 1}).ok()
		r = c.runOf(j, 2)
		r.emit("é\r\n<b>", object{"n": 1}, nil)
		r.log("sent")
		r.finish(nil)
		c.endsWithOutput(j, "done", "info#1:timeout é\r\n<b> map[n:1] <nil> info#2:sent")
		j.send("follow", object{"topics": list{"log"}}).shows("info#1:timeout info#2:sent (done)")
	}},
	{"a failed step keeps only the output of its saved inner step", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		outer := r.enterStep("outer", object{"recover": true})
		r.emit("before")
		r.emitInStep("inner", "inner")
		r.emit("after")
		r.log("declined")
		r.send("permanent", object{"text": "declined"}).ok()
		outer.fails("step_failed")
		r.emit("next")
		if !c.inMemory { // the failure withdraws the lines, and not only the run's end
			j.send("follow", object{"until": 5}).shows("inner info#1:declined next ()")
		}
		r.finish(nil)
		c.endsWithOutput(j, "done", "inner info#1:declined next")
	}},
	{"a replay repeats no output, and a restart continues it", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		untilPayment := func() run {
			r := c.runOf(j, 1)
			r.log("began")
			r.emit("tick", "tick")
			r.send("wait_for", forAnHour("payment"))
			return r
		}
		untilPayment()
		c.becomes(j, "delayed")
		j.deliver("signal", "payment", true)
		r := untilPayment()
		r.emit("paid", "tick")
		r.send("restart", object{"args": object{"value": nil}})
		r = c.runOf(j, 1)
		r.emit("paid")
		r.finish(nil)
		c.endsWithOutput(j, "done", "info#1:began tick tick paid tick paid")
	}},
	{"a dead job keeps its log, and a redrive continues it", func(c *trial) {
		j := c.add(nil)
		c.start()
		r := c.runOf(j, 1)
		r.emit("withdrawn")
		r.log("bug")
		r.send("permanent", object{"text": "bug"}).ok()
		c.endsWithOutput(j, "dead", "info#1:bug")
		j.send("redrive").ok()
		r = c.next()
		r.emit("fixed")
		r.finish(nil)
		c.endsWithOutput(j, "done", "info#1:bug fixed")
	}},
	{"a cancelled step keeps its output", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		r.enterStep("answer")
		r.emit("one", "two")
		if !c.inMemory {
			j.send("follow", object{"until": 2}).ok()
		}
		j.send("cancel").ok()
		r.send("fail", object{"text": "the stream was closed"}).ok()
		c.finishInOrder(c.add(nil)) // it gets the only slot once the run has ended
		c.endsWithOutput(j, "cancelled", "one two")
	}},
	{"a bad topic or value is a gap", func(c *trial) {
		j := c.add(nil)
		c.start()
		r := c.runOf(j, 1)
		for _, topic := range []string{"", "two words", "log", filler(256)} {
			r.send("emit", object{"topic": topic, "value": 1}).ok()
		}
		r.send("emit", object{"topic": "token", "invalid": true}).ok()
		r.emit(filler(70_000), "next")
		r.finish(nil)
		c.endsWithOutput(j, "done", "next (incomplete)")
		c.send("follow", object{"seq": 999}).fails("unknown_job")
	}},
}

func TestOutput(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.worker(l, asWorkflow, object{"tasks": list{"remote", "stream"}})

		// Lines arrive while their step runs, and a cancel ends the followers.
		j := p.enqueue("remote", nil, nil)
		follower, r := j.send("follow"), p.nextRun()
		failed := r.enterStep("draft", object{"recover": true})
		r.emit("withdrawn")
		r.send("permanent", object{"text": "timeout"}).ok()
		failed.fails("step_failed")
		r.enterStep("answer")
		r.emit("one", "two")
		j.send("follow", object{"until": 3}).shows("one two ()")
		j.send("cancel").ok()
		equal(t, "the follower's end", follower.transcript().State, "cancelled")

		// A burst that needs several messages and pages arrives whole.
		burst := streamArgs{Steps: 2, Count: 20, Bytes: 30_000}
		equal(t, "the burst is complete", p.stream(burst).verify(), true)

		playCases(q, p, false, outputCases)
	})
}
