package suite

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A backedUpQueue has a node of its own, so that its backups are small.
type backedUpQueue struct {
	queue
	admin, file string
}

func newBackedUpQueue(t *testing.T) backedUpQueue {
	c := startCluster(t, 1)
	return backedUpQueue{newQueueOn(t, c), leaderOf(t, c).Admin, filepath.Join(t.TempDir(), "jobs.backup")}
}

func (q backedUpQueue) operate(args ...string) {
	q.t.Helper()
	if out, err := exec.CommandContext(bounded(q.t), binary, append(args, "--admin", q.admin)...).CombinedOutput(); err != nil {
		q.t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

func (q backedUpQueue) restore(flags ...string) {
	q.t.Helper()
	q.operate(append([]string{"queue", "restore", q.name, q.file, "--replace-empty", "--no-skip-ended"}, flags...)...)
	q.holdfast("queue resume")
}

// isGone requires that every call of the job's handle fails.
func (j job) isGone() {
	j.p.t.Helper()
	for _, do := range []string{"info", "signal", "run_now", "cancel", "redrive", "result", "follow"} {
		j.send(do, object{"name": "approved", "value": "by mistake"}).fails("unknown_job", "deleted or replaced")
	}
}

func TestHandleStaysWithItsJob(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newBackedUpQueue(t)
		p := q.start(l)
		order := func(value string, options object) job {
			options["delay_ms"] = 3_600_000
			return p.enqueue("echo", value, options)
		}
		finish := func(j job, value string) {
			j.send("run_now").ok()
			j.result().is(value)
		}
		named, unnamed := order("named", object{"id": "order"}), order("unnamed", object{})
		q.operate("backup", q.file)
		unsaved := order("unsaved", object{})
		q.holdfast("queue rm", "--force", "--permanent")

		namesake, second := order("namesake", object{"id": "order"}), order("second", object{})
		equal(t, "the sequences", [2]uint64{namesake.Seq, second.Seq}, [2]uint64{1, 2})
		named.isGone()
		unnamed.isGone()
		p.work()
		finish(namesake, "namesake")
		finish(second, "second")
		p.send("result", object{"seq": 1}).is("namesake")

		q.restore("--keep-sequences")
		q.holdfast("queue edit", "--max-msgs", "1000") // which stores the queue's description again
		third := order("third", object{})
		equal(t, "the sequence", third.Seq, unsaved.Seq)
		namesake.isGone()
		unsaved.isGone()
		finish(named, "named")
		finish(unnamed, "unnamed")
		finish(third, "third")
	})
}

func TestHandleGetsNoResultFromARunOfTheDeletedQueue(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.worker(l)
		p.enqueue("remote", nil, nil)
		stale := p.attempt(1)
		q.holdfast("queue rm", "--force", "--permanent")
		j := p.enqueue("remote", nil, nil)
		current := p.attempt(1)
		stale.finish("stale")
		p.enqueue("echo", 1, nil).result().is(1)
		current.finish("current")
		j.result().is("current")
	})
}

func TestHandlesThroughADeleteAndARestoreUnderLoad(t *testing.T) {
	t.Parallel()
	const callers, saved = 8, 40 // more than 16 waits share their requests
	together(t, libraries(), func(t *testing.T, l language) {
		q := newBackedUpQueue(t)
		p := q.worker(l)
		var waiting []job
		for n := range saved {
			waiting = append(waiting, p.enqueue("echo", n, object{"delay_ms": 3_600_000}))
		}
		q.operate("backup", q.file)

		// Callers keep using the handles of their finished jobs, whose sequences pass to the saved jobs at the restore.
		var finished atomic.Int64
		var stop atomic.Bool
		var running sync.WaitGroup
		defer running.Wait()
		defer stop.Store(true)
		ownResultOrNone := func(c call, want any) {
			got := c.wait()
			isGone := got.Error != nil && (got.Error.Kind == "unknown_job" || got.Error.Kind == "no_queue")
			if !isGone && (got.Error != nil || !sameJSON(t, got.OK, want)) {
				t.Errorf("the handle of %v got %s, %+v", want, got.OK, got.Error)
			}
		}
		for caller := range callers {
			running.Go(func() {
				own := map[string]job{}
				for !stop.Load() {
					value := fmt.Sprint(caller, "-", len(own))
					c := p.tryEnqueue("echo", value, object{})
					if c.wait().Error != nil {
						continue
					}
					own[value] = job{p: p, id: c.id}
					ownResultOrNone(own[value].result(), value)
					for value, j := range own {
						j.send("signal", object{"name": "approved", "value": value}).wait()
						j.send("cancel").wait()
						ownResultOrNone(j.result(), value)
					}
					finished.Add(1)
				}
			})
		}
		awaitLoad := func() {
			goal := finished.Load() + saved
			eventually(t, func() error { return expect(finished.Load() >= goal, true) })
		}
		awaitSaved := func() (results []call) {
			for _, j := range waiting {
				results = append(results, j.result())
			}
			return results
		}
		results := awaitSaved()
		awaitLoad()
		q.holdfast("queue rm", "--force", "--permanent")
		awaitLoad()
		for _, result := range append(results, awaitSaved()...) {
			result.fails("unknown_job no_queue")
		}
		q.restore()
		results = awaitSaved()
		awaitLoad()
		for n, j := range waiting {
			j.send("signal", object{"name": "approved", "value": n}).is(object{"duplicate": false})
			j.send("run_now").ok()
			results[n].is(n)
		}
	})
}

func TestWorkerWarnsOfItsSetupAfterADelete(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newBackedUpQueue(t)
		workers := []*program{q.start(l), q.start(l)} // only one of them can create the queue again
		var runs []run
		for _, p := range workers {
			p.send("schedule", object{"task": "echo", "args": object{"value": 1}, "name": "report", "pattern": "@every 24h"}).ok()
			p.manage("configure", object{"rate": "1000/s"}).ok()
			p.work(object{"concurrency": 1})
			p.enqueue("remote", nil, nil)
			runs = append(runs, p.attempt(1))
		}
		runs[0].finish(nil)
		q.operate("backup", q.file)
		q.holdfast("queue rm", "--force", "--permanent")
		warning := []string{"queue was deleted and declared again", "the schedule report", "the setting rate"}
		workers[0].awaitLog(warning...)
		workers[1].awaitLog(warning...) // it has no open pull, but loses its lease
		runs[1].finish(nil)
		q.restore()
		contains(t, q.holdfast("queue schedules"), "report")
		equal(t, "warnings", strings.Count(workers[0].logged(), warning[0]), 1)
	})
}
