//go:build released

package suite

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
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
	return language{name: l.name + " of the release", command: relocate(l.command), env: relocate(l.env)}
}

func startReleasedNode(t *testing.T) *process.Cluster {
	t.Helper()
	if releasedTree == "" {
		t.Fatal("RELEASED_TREE is not set; run `make released-programs`")
	}
	return processtest.Start(t, process.Config{Bin: releasedTree + "/bin/holdfast", Nodes: 1})
}

func upgradeNode(t *testing.T, c *process.Cluster) {
	t.Helper()
	check(t, c.Nodes[0].Stop())
	c.Nodes[0].SetBinary(binary)
	check(t, processtest.Boot(t.Context(), c))
}

// suspendedJobs are one job in each kind of suspension, in a paused queue.
type suspendedJobs struct {
	queue
	inSleep, inSignal, inMap *script
}

// suspendOnRelease lets the release's worker suspend workflows on the release's node, stops the worker, and upgrades the node.
func suspendOnRelease(t *testing.T, l language) suspendedJobs {
	c := startReleasedNode(t)
	q := newQueueOn(t, c)
	caller, worker := q.start(l), q.start(l.released())
	stopped := worker.work(asWorkflow)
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
	jobs.inMap.suspend(q, "map", echoes(2))
	worker.signal(syscall.SIGTERM)
	stopped.ok()
	upgradeNode(t, c)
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
	finish(jobs.inMap, "map", echoes(2), numbers(2))
	jobs.inSleep.job.send("run_now").ok()
	finish(jobs.inSleep, "sleep", forAnHour("cooling-off"), nil)
	jobs.inSignal.job.deliver("signal", "packed", "T1")
	finish(jobs.inSignal, "wait_for", forAnHour("packed"), arrived("T1"))
	jobs.awaitDone(enqueued)
}

func TestWorkflowsFinishAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		old, current := l.released(), l
		for name, workers := range map[string][]language{"old": {old}, "new": {current}, "both": {old, current}} {
			t.Run(name, func(t *testing.T) {
				jobs := suspendOnRelease(t, l)
				var rival *program
				if len(workers) > 1 {
					rival = jobs.worker(workers[1], asWorkflow)
				}
				jobs.finishOn(jobs.worker(workers[0], asWorkflow), rival)
			})
		}
	})
}

// A worker of the release takes every stored field of a Pydantic model for a set one, so it must get only those.
func TestFieldsStayUnsetAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	c := startReleasedNode(t)
	run := func(tree, role string, q queue) string {
		python := cmp.Or(os.Getenv("PYTHON"), "python3")
		cmd := exec.CommandContext(bounded(t), python, "testdata/unset_fields.py", role, q.name)
		cmd.Env = []string{"NATS_URL=" + q.url, "PYTHONPATH=" + tree + "/clients/python/src"}
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		check(t, err)
		return strings.TrimSpace(string(out))
	}
	expect := func(writer, reader, want string) {
		q := newQueueOn(t, c)
		run(writer, "store", q)
		if got := run(reader, "read", q); got != want {
			t.Errorf("the library in %s has read the values of %s as %q, want %q", reader, writer, got, want)
		}
	}
	expect(root, releasedTree, "USD ['amount']")
	upgradeNode(t, c)
	expect(root, releasedTree, "USD ['amount']")
	expect(releasedTree, root, "USD ['amount']")
	expect(root, root, "EUR ['amount']")
}
