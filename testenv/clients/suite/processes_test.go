package suite

import (
	"fmt"
	"testing"
	"time"
)

// The server blames a job for a crash only if it ran alone, so it must know the jobs of a process in all queues.
func TestWorkersOfOneProcessAreLostTogether(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		queues := []queue{queueForCrashes(t), queueForCrashes(t)}
		p := queues[0].launch(l)
		for _, q := range queues {
			p.send("enqueue", object{"queue": q.name, "task": "remote", "args": object{}}).ok()
			p.work(object{"queue": q.name, "tasks": list{"remote"}})
			p.nextRun()
		}
		p.kill()
		for _, q := range queues {
			eventually(t, func() error {
				return match("the job", string(q.request("$JS.API.JOB.INFO."+q.name, `{"seq":1}`)), "this job and others")
			})
		}
	})
}

// The sound jobs outlast all crashes, so they lose their worker as often as the culprit unless the leaders separate them.
func TestCrashHarmsNoJobOfAnotherGroup(t *testing.T) {
	if !soak {
		t.Skip("it takes a minute; set SOAK=1")
	}
	t.Parallel()
	const groups = 3
	together(t, libraries(), func(t *testing.T, l language) {
		c := startCluster(t, 3, "--groups", fmt.Sprint(groups))
		var queues []queue
		for range groups {
			q := newQueueOn(t, c)
			q.holdfast("queue add", "--ack-wait", "5s", "--max-attempts", "3")
			queues = append(queues, q)
		}
		crashing, sound := queues[0], queues[1:]
		if sound[0].leader() == crashing.leader() { // reports must also travel between nodes
			crashing.request("$JS.API.STREAM.LEADER.STEPDOWN."+sound[0].name, "")
			eventually(t, func() error { return expect(sound[0].leader() == crashing.leader(), false) })
		}
		p := crashing.start(languages[0])
		p.enqueueMany("crash", 1, object{}, object{"delay_ms": 8000})
		for _, q := range sound {
			p.send("enqueue", object{"queue": q.name, "task": "pause", "args": object{"ms": 20_000}}).ok()
		}
		var worker *program
		within(t, time.Now(), 2*patience, func() error {
			if worker == nil || worker.hasExited() {
				worker = crashing.launch(l)
				for _, q := range queues {
					worker.work(object{"queue": q.name, "tasks": list{"crash", "pause"}})
				}
			}
			var left uint64
			for _, q := range queues {
				left += q.state("").Messages
			}
			return expect(left, 0)
		})
		equal(t, "the culprit", crashing.info(1).State, "dead")
		for _, q := range sound {
			equal(t, "the sound job", q.info(1).State, "done")
		}
	})
}

func (q queue) leader() string {
	q.t.Helper()
	reply := q.request("$JS.API.STREAM.INFO."+q.name, "")
	return decode[struct{ Cluster struct{ Leader string } }](q.t, reply).Cluster.Leader
}
