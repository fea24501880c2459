//go:build released

package suite

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// releasedTree is the source of a release, in which `make released-programs` has built bin/holdfast, bin/program and clients/js.
var releasedTree = os.Getenv("RELEASED_TREE")

// released returns the language's program and library of that release.
func (l language) released() language {
	relocate := func(words []string) (moved []string) {
		for _, word := range words {
			moved = append(moved, strings.Replace(word, root, releasedTree, 1))
		}
		return moved
	}
	if l.name == "go" {
		l.command = []string{releasedTree + "/bin/program"}
	}
	return language{name: l.name + " of the release", command: relocate(l.command), env: relocate(l.env), ignoresVersions: true}
}

func startReleasedNode(t *testing.T) *process.Cluster {
	t.Helper()
	if releasedTree == "" {
		t.Fatal("RELEASED_TREE is not set; run `make released-programs`")
	}
	return processtest.Start(t, process.Config{Bin: releasedTree + "/bin/holdfast", Nodes: 1})
}

func TestReleasedServerRunsTasksButNoWorkflows(t *testing.T) {
	t.Parallel()
	c := startReleasedNode(t)
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueueOn(t, c)
		q.start(l).work(asWorkflow).fails("too_old", "0.5.0")
		q.start(l).work(object{"on_failure": true}).fails("too_old", "0.5.0")
		s := q.worker(l).newScript(nil)
		for _, method := range []string{"configure", "pause", "counts", "purge"} {
			s.job.p.manage(method, nil).fails("too_old", "0.5.0")
		}
		s.job.p.manage("jobs", object{"state": "dead"}).fails("too_old", "0.5.0")
		s.job.p.manage("redrive", object{"task": "echo"}).fails("too_old", "0.5.0")
		s.job.p.manage("cancel_unique", object{"task": "echo", "unique": "u"}).fails("too_old", "0.5.0")
		s.step("charge", 1200)
		s.nap(q, "cooling-off")
		s.job.send("send", object{"name": "chat", "value": 1}).fails("too_old", "0.5.0")
		s.job.deliver("signal", "packed", "T1")
		s.do("wait_for", forAnHour("packed")).is(arrived("T1"))
		s.finish()
	})
}

func TestReleasedServerAnswersManyWaits(t *testing.T) {
	t.Parallel()
	c := startReleasedNode(t)
	inEachLanguage(t, func(t *testing.T, l language) { awaitManyJobs(newQueueOn(t, c), l) })
}

// suspendedJobs are one job in each kind of suspension, in a paused queue.
type suspendedJobs struct {
	queue
	inSleep, inSignal, inMap *script
}

var twoChildren = object{"name": "children", "task": "echo", "items": arguments(2)}

// suspendOnRelease lets the release's worker suspend jobs on the release's node, stops the worker, and upgrades the node.
func suspendOnRelease(t *testing.T, l language, settings ...object) suspendedJobs {
	c := startReleasedNode(t)
	q := newQueueOn(t, c)
	caller, worker := q.start(l), q.start(l.released())
	stopped := worker.work(settings...)
	begin := func() *script {
		s := caller.newScript(nil)
		s.moveTo(worker)
		s.step("charge", object{"cents": 1200})
		s.nap(q, "earlier-sleep")
		s.job.deliver("signal", "earlier-signal", "é")
		s.do("wait_for", forAnHour("earlier-signal")).is(arrived("é"))
		s.do("wait_for", object{"name": "earlier-timeout", "ms": 10}).ok()
		s.job.deliver("signal", "earlier-timeout", "too late")
		s.do("map", object{"name": "earlier-map", "task": "echo", "items": arguments(3)}).is(numbers(3))
		return s
	}
	jobs := suspendedJobs{q, begin(), begin(), begin()}
	q.holdfast("queue pause")
	jobs.inSleep.suspend(q, "sleep", forAnHour("cooling-off"))
	jobs.inSignal.suspend(q, "wait_for", forAnHour("packed"))
	jobs.inMap.suspend(q, "map", twoChildren)
	worker.signal(syscall.SIGTERM)
	stopped.ok()

	check(t, c.Nodes[0].Stop())
	c.Nodes[0].SetBinary(binary)
	check(t, processtest.Boot(t.Context(), c))
	eventually(t, func() error {
		return match("the declare", string(q.request("$JS.API.JOB.DECLARE."+q.name, "{}")), `"workflow_options":true`)
	})
	return jobs
}

// finishOn wakes the jobs in turn, and takes each through further runs, which either worker may get.
func (jobs suspendedJobs) finishOn(worker, rival *program) {
	enqueued := jobs.state("").LastSeq
	finish := func(s *script, do string, fields object, want any) {
		s.worker, s.rival = worker, rival
		s.do(do, fields).is(want)
		for i := range 4 {
			s.step(fmt.Sprint("step-", i), i)
			s.nap(jobs.queue, fmt.Sprint("nap-", i))
		}
		s.finish()
	}
	jobs.holdfast("queue resume")
	finish(jobs.inMap, "map", twoChildren, numbers(2))
	jobs.inSleep.job.send("run_now").ok()
	finish(jobs.inSleep, "sleep", forAnHour("cooling-off"), nil)
	jobs.inSignal.job.deliver("signal", "packed", "T1")
	finish(jobs.inSignal, "wait_for", forAnHour("packed"), arrived("T1"))
	jobs.awaitDone(enqueued)
}

func TestReleasedJobsFinishAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		for name, finish := range map[string]func(suspendedJobs){
			"old":      func(q suspendedJobs) { q.finishOn(q.worker(l.released()), nil) },
			"task":     func(q suspendedJobs) { q.finishOn(q.worker(l), nil) },
			"workflow": func(q suspendedJobs) { q.finishOn(q.worker(l, asWorkflow), nil) },
			"both": func(q suspendedJobs) {
				old, current := q.launch(l.released()), q.launch(l)
				old.work()
				current.work(asWorkflow)
				q.finishOn(old, current)
			},
		} {
			t.Run(name, func(t *testing.T) { finish(suspendOnRelease(t, l)) })
		}
	})
}

func TestReleasedWorkerGetsNoJournal(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		old := q.start(l.released())
		s := old.newScript(nil)
		s.moveTo(q.start(l))
		stopped := s.worker.work(asWorkflow)
		s.step("charge", 1200)
		s.suspend(q, "wait_for", forAnHour("packed"))
		s.worker.signal(syscall.SIGTERM)
		stopped.ok()

		old.work()
		s.job.send("signal", object{"name": "packed", "value": "T1"}).ok()
		old.enqueue("echo", "later", nil).result().is("later")
		eventually(t, func() error { return expect(q.info(s.job.Seq).HeldBy, "workflow_worker") })
		s.moveTo(q.worker(l, asWorkflow))
		s.do("wait_for", forAnHour("packed")).is(arrived("T1"))
		s.finish()
		equal(t, "runs on the old worker", len(old.runs), 0)
	})
}

// The remaining tests are for 0.5.0.

func TestFirstWorkflowsFinishAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		old, current := l.released(), l
		for name, workers := range map[string][]language{"old": {old}, "new": {current}, "both": {old, current}} {
			t.Run(name, func(t *testing.T) {
				jobs := suspendOnRelease(t, l, asWorkflow)
				var rival *program
				if len(workers) > 1 {
					rival = jobs.worker(workers[1], asWorkflow)
				}
				jobs.finishOn(jobs.worker(workers[0], asWorkflow), rival)
			})
		}
	})
}

func TestFirstWorkflowsWorkerGetsNoVersionedJob(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q, versioned := newQueue(t), object{"version": 1}
		old := q.start(l.released())
		s := old.newScript(nil)
		s.moveTo(q.start(l))
		stopped := s.worker.work(asWorkflow, versioned)
		s.step("charge", 1200)
		s.suspend(q, "wait_for", forAnHour("packed"))
		s.worker.signal(syscall.SIGTERM)
		stopped.ok()

		old.work(asWorkflow)
		s.job.deliver("signal", "packed", "T1")
		eventually(t, func() error { return expect(q.info(s.job.Seq).HeldBy, "version") })
		s.moveTo(q.worker(l, asWorkflow, versioned))
		s.do("wait_for", forAnHour("packed")).is(arrived("T1"))
		s.finish()
		equal(t, "runs on the old worker", len(old.runs), 0)
	})
}

func TestFirstWorkflowsFailTheOracle(t *testing.T) {
	t.Parallel()
	q := newQueueOn(t, startReleasedNode(t))
	violations := strings.Join(playGenerated(q.newPlayer(languages[0].released()), 600), "\n")
	contains(t, violations, "a step started after the failure job", "was confirmed, and not answered", "ran 2 times", "it is dead")
}
