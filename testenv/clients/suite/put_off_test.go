package suite

import (
	"fmt"
	"testing"
)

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
func (r run) tryInTask(do string) {
	r.p.t.Helper()
	r.send(do, durableCalls[do], object{"catch": true})
	r.send("return", object{"value": "swallowed"})
}

func TestDurableCallInATaskIsPutOff(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		const remedy = `task "remote" calls \w+, which only a workflow can do; declare the task with \w*workflow`
		q := newQueue(t)
		caller, worker := q.start(l), q.worker(l, object{"on_failure": true})
		jobs, runs := map[string]job{}, map[string]run{}
		for do := range durableCalls {
			jobs[do] = caller.enqueue("remote", nil, object{"max_attempts": 1})
			runs[do] = worker.attempt(1)
		}
		q.holdfast("queue pause") // so that no job runs again
		for do, r := range runs {
			r.tryInTask(do)
			info := q.await(r.Seq, "delayed", "ready")
			check(t, match("put_off after "+do, info.PutOff, remedy))
			equal(t, "attempts and errors after "+do, info.Attempts+len(info.Errors), 0)
		}
		equal(t, "calls of the step's function", len(worker.tries), 0)
		equal(t, "jobs, including children and failure jobs", q.state("").LastSeq, uint64(len(jobs)))
		contains(t, q.holdfast("job info", fmt.Sprint(jobs["step"].Seq)), "only a workflow can do")
		worker.awaitLog("only a workflow can do; declare the task with")

		worker.kill()
		for do, j := range jobs {
			if do != "step" {
				j.send("cancel").ok()
			}
		}
		s := &script{job: jobs["step"], worker: q.worker(l, asWorkflow)}
		q.holdfast("queue resume")
		s.step("charge", 1200)
		s.finish()

		drained := caller.send("drain", object{"task": "remote", "args": object{"value": nil}})
		caller.attempt(1).tryInTask("step")
		check(t, match("the test client's error", drained.fails("").Message, remedy))
	})
}
