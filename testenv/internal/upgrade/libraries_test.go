package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

type object = map[string]any

// buildLibraries returns a copy of a release with its TypeScript library built, and with the Go programs bin/go and bin/load.
func buildLibraries(t *testing.T, release string) string {
	t.Helper()
	return buildOnce(t, "libraries-"+release, func(dir string) {
		withSource(t, release, func(source string) {
			must(t, os.CopyFS(dir, os.DirFS(source)))
			build := exec.CommandContext(t.Context(), "go", "build", "-o", dir+"/bin/", "./programs/go", "./programs/load")
			build.Dir = filepath.Join(source, "testenv", "clients")
			run(t, build)
		})
		build := exec.CommandContext(t.Context(), "sh", "-c", "npm ci --prefer-offline --no-audit --include=dev && npm run build")
		build.Dir = filepath.Join(dir, "clients", "js")
		run(t, build)
	})
}

func python() string { return cmp.Or(os.Getenv("PYTHON"), "python3") }

// A library is a process that is the producer and the worker of its own queue.
type library struct {
	queue    string
	program  *harness.Program
	rounds   atomic.Uint64
	stopping atomic.Bool
	stopped  chan struct{}
}

// libraryTasks are a plain task, a plain task with checkpoints, and a workflow with output. Each round has one job of each.
var libraryTasks = []struct {
	name   string
	args   object
	result *regexp.Regexp
}{
	{"echo", object{"value": 42}, regexp.MustCompile(`^42$`)},
	{"steps", object{"count": 3, "bytes": 100}, regexp.MustCompile(`^3$`)},
	{"stream", object{"steps": 3, "count": 2, "bytes": 10, "ms": 30, "fail": 0}, regexp.MustCompile(`^\[("\w+",? ?){3}]$`)},
}

type libraries []*library

// startLibraries keeps the Go, TypeScript and Python libraries of buildLibraries busy.
func startLibraries(t *testing.T, tree, urls string) (all libraries) {
	for queue, command := range map[string][]string{
		"GO":         {tree + "/bin/go"},
		"TYPESCRIPT": {"node", tree + "/clients/js/build/suite/program.js"},
		"PYTHON":     {python(), tree + "/clients/python/suite/program.py"},
	} {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		must(t, err)
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "NATS_URL=" + urls, "PYTHONPATH=" + tree + "/clients/python/src"}
		cmd.Stderr = log
		l := &library{queue: queue, stopped: make(chan struct{})}
		l.program, err = harness.StartProgram(cmd, queue)
		must(t, cmp.Or(err, log.Close()))
		must(t, l.program.Send(object{"do": "work", "tasks": []string{"echo", "steps", "stream"}, "workflow": true}))
		go l.produce(t)
		t.Cleanup(func() {
			<-l.stopped
			_ = cmd.Wait() // it is killed
			if t.Failed() {
				t.Logf("the log of the library %s ends:\n%s", queue, harness.Tail(log.Name(), 2000))
			}
		})
		all = append(all, l)
	}
	return all
}

func (l *library) produce(t *testing.T) {
	defer close(l.stopped)
	for !l.stopping.Load() {
		if err := l.runRound(t.Context()); err != nil {
			if t.Context().Err() == nil {
				t.Errorf("round %d of the library %s: %v", l.rounds.Load(), l.queue, err)
			}
			return
		}
		l.rounds.Add(1)
	}
}

// runRound enqueues its jobs and checks their results. It repeats a call that fails, as a user would while a node restarts.
func (l *library) runRound(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	call := func(command object) (value []byte, err error) {
		err = process.Until(ctx, func() (err error) {
			value, err = l.program.Call(ctx, command)
			return err
		})
		return value, err
	}
	var handles []int
	for _, task := range libraryTasks {
		options := object{"id": fmt.Sprint(task.name, l.rounds.Load())}
		if _, err := call(object{"do": "enqueue", "task": task.name, "args": task.args, "options": options}); err != nil {
			return err
		}
		handles = append(handles, l.program.LastID)
	}
	for i, task := range libraryTasks {
		result, err := call(object{"do": "result", "handle": handles[i]})
		if err != nil || !task.result.Match(result) {
			return cmp.Or(err, fmt.Errorf("%s has the result %s", task.name, result))
		}
	}
	return nil
}

// awaitProgress waits until each library has run a whole round from now on.
func (all libraries) awaitProgress(t *testing.T) {
	t.Helper()
	for _, l := range all {
		want := l.rounds.Load() + 2
		poll.Within(t, patience, "the library "+l.queue+" finishes jobs", func() bool { return l.rounds.Load() >= want })
	}
}

// finish stops the producers, and expects each of their jobs to have ended once.
func (all libraries) finish(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	for _, l := range all {
		l.stopping.Store(true)
		<-l.stopped
		jobs := l.rounds.Load() * uint64(len(libraryTasks))
		awaitRecords(t, js, l.queue, jobs)
		t.Logf("the library %s has finished %d jobs", l.queue, jobs)
	}
}
