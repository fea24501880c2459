package suite

import "testing"

// durableCalls has the fields of each command that only a workflow can execute.
var durableCalls = map[string]object{
	"step":     {"name": "charge", "remote": true},
	"sleep":    forAnHour("cooling-off"),
	"wait_for": forAnHour("approval"),
	"map":      echoes(2),
	"receive":  fromChat("turn"),
	"wait_any": {"name": "decision", "of": object{"signals": list{"approve"}, "topics": list{}}, "ms": hourMS},
	"restart":  {"args": object{"value": nil}},
}

// tryInTask makes a durable call that catches its error, and then returns a result.
func (r run) tryInTask(do string) call {
	r.p.t.Helper()
	c := r.send(do, durableCalls[do], object{"catch": true})
	r.send("return", object{"value": "swallowed"})
	return c
}

func TestDurableCallInATaskIsPutOff(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		caller, worker := q.start(l), q.worker(l, object{"on_failure": true})
		j := caller.enqueue("remote", nil, object{"max_attempts": 1})
		r := worker.attempt(1)
		for do := range durableCalls {
			c := r.tryInTask(do)
			eventually(t, func() error {
				j.send("run_now").wait() // it is rejected while the job runs
				return expect(len(worker.runs), 1)
			})
			r = worker.attempt(1)
			equal(t, "the job that runs after "+do, r.Seq, j.Seq)
			if len(c.reply) > 0 { // Python unwinds the handler with an exception that `except Exception` does not catch
				equal(t, do+" ends without an ordinary error", c.fails("other").Interrupted, true)
			}
		}
		q.holdfast("queue pause")
		r.tryInTask("step")
		info := q.await(j.Seq, "delayed", "ready")
		contains(t, info.PutOff, `"remote"`)
		check(t, match("put_off", info.PutOff, "step.*declare.*workflow"))
		equal(t, "attempts, errors and calls of the step's function", info.Attempts+len(info.Errors)+len(worker.tries), 0)
		equal(t, "the queue", q.state(""), streamState{Messages: 1, LastSeq: j.Seq})
		check(t, match("the log", worker.logged(), "declare.*workflow"))
		check(t, match("the caller's timeout", j.send("result", object{"ms": 1000}).fails("").Message, "declare.*workflow"))

		worker.kill()
		j.send("run_now").ok()
		s := &script{job: j, worker: q.worker(l, asWorkflow)}
		q.holdfast("queue resume")
		s.step("charge", 1200)
		s.finish()

		drained := caller.send("drain", object{"task": "remote", "args": object{"value": nil}})
		caller.attempt(1).tryInTask("step")
		check(t, match("the test client's error", drained.fails("").Message, "step.*declare.*workflow"))
	})
}
