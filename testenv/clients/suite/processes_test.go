package suite

import "testing"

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
