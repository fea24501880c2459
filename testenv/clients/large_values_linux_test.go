package clients

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	"github.com/holdfast-mq/holdfast/testenv/process"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

// largestText has 4 MiB as JSON, and compresses little.
var largestText = sync.OnceValue(func() string {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	text := make([]byte, 4<<20-len(`""`))
	for i := range text {
		text[i] = letters[rand.IntN(len(letters))]
	}
	return string(text)
})

var largeFlow = holdfast.NewWorkflow[string, string]("LARGE", "flow")

// largeWorker runs jobs whose arguments, step, message and result have 4 MiB each.
type largeWorker struct {
	steps atomic.Int64
	dies  atomic.Bool
}

func (w *largeWorker) run(ctx context.Context, job *holdfast.Job, arguments string) (string, error) {
	saved, err := holdfast.Step(ctx, job, "copy", func() (string, error) {
		w.steps.Add(1)
		return arguments, nil
	})
	if err != nil {
		return "", err
	}
	message, _, err := holdfast.Receive[string](ctx, job, "next", "chat", holdfast.Forever)
	switch {
	case err != nil:
		return "", err
	case arguments != largestText() || saved != arguments || message != arguments:
		return "", holdfast.Permanent(errors.New("a value has changed"))
	case w.dies.Load():
		return "", holdfast.Permanent(errors.New("on purpose"))
	}
	return message, nil
}

func wantLargestResult(ctx context.Context, t *testing.T, job *holdfast.Ref[string, string]) {
	t.Helper()
	if result, err := job.Result(ctx); result != largestText() {
		t.Errorf("job %d has a result of %d bytes: %v", job.Seq, len(result), err)
	}
}

func TestLargeValuesSurviveACrashADeathABackupAndTheArchive(t *testing.T) {
	t.Parallel()
	c, ctx, place := startCluster(t, 1), bounded(t), t.TempDir()
	node, client, worker := c.Nodes[0], connectLibrary(t, c.url), new(largeWorker)
	archiver := c.start(t, nil, "archive", "run", place, "--admin", node.Admin, "--interval", "100ms")
	check(t, process.Until(ctx, func() error {
		return c.command(t, filepath.Join(c.bin, "holdfast"), "archive", "export", place, filepath.Join(t.TempDir(), "base")).Run()
	}))
	if _, err := largeFlow.Enqueue(ctx, client, largestText()+"!"); err == nil || !strings.Contains(err.Error(), "4194304") {
		t.Errorf("one byte more got %v", err)
	}
	done, err := largeFlow.Enqueue(ctx, client, largestText())
	check(t, err)
	dead, err := largeFlow.Enqueue(ctx, client, largestText())
	check(t, err)
	stop := workInBackground(t, client, holdfast.Worker{}, largeFlow.Handle(worker.run))
	for _, seq := range []string{"1", "2"} {
		c.awaitOutput(t, "job info LARGE "+seq, "It waits for a message")
	}
	check(t, node.Kill())
	check(t, node.Start())
	_, err = done.Send(ctx, "chat", largestText())
	check(t, err)
	wantLargestResult(bounded(t), t, done)
	worker.dies.Store(true)
	_, err = dead.Send(ctx, "chat", largestText())
	check(t, err)
	if _, err := dead.Result(ctx); !errors.Is(err, holdfast.ErrDead) || !strings.Contains(err.Error(), "on purpose") {
		t.Fatal(err)
	}
	stop()
	worker.dies.Store(false)

	backup, export := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "export")
	c.holdfast(t, "backup", backup, "--admin", node.Admin)
	check(t, archiver.Signal(syscall.SIGTERM)) // it stores a last segment
	awaitLog(t, archiver, "Stopped.")
	c.holdfast(t, "archive", "export", place, export)
	for _, file := range []string{backup, export} {
		dir := t.TempDir()
		c.holdfast(t, "restore", file, "--data-dir", filepath.Join(dir, "n1"), "--node-id", "n1")
		restored := connectLibrary(t, startClusterIn(t, dir, 1).url)
		workInBackground(t, restored, holdfast.Worker{}, largeFlow.Handle(worker.run))
		wantLargestResult(bounded(t), t, largeFlow.BySeq(restored, done.Seq))
		check(t, largeFlow.BySeq(restored, dead.Seq).Redrive(ctx))
		wantLargestResult(bounded(t), t, largeFlow.BySeq(restored, dead.Seq))
	}
	if worker.steps.Load() != 2 {
		t.Errorf("the steps of two jobs ran %d times", worker.steps.Load())
	}
}

func TestThirtyLargeJobsKeepANodeWithinItsMemory(t *testing.T) {
	c, ctx := startClusterIn(t, t.TempDir(), 1, "--memory", "1GiB"), bounded(t)
	worker := new(largeWorker)
	const jobs = 30
	var producers sync.WaitGroup
	for range jobs { // each has connections of its own, because a client limits its uploads
		client := connectLibrary(t, c.url)
		workInBackground(t, connectLibrary(t, c.url), holdfast.Worker{Concurrency: 1}, largeFlow.Handle(worker.run))
		producers.Go(func() {
			job, err := largeFlow.Enqueue(ctx, client, largestText())
			if err == nil {
				_, err = job.Send(ctx, "chat", largestText())
			}
			if err != nil {
				t.Error(err)
				return
			}
			wantLargestResult(ctx, t, job)
		})
	}
	producers.Wait()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.Nodes[0].PID()))
	check(t, err)
	peak, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	check(t, err)
	t.Logf("the node's memory has peaked at %d MiB, and %d steps ran", peak>>10, worker.steps.Load())
	if peak > 1<<20 {
		t.Error("that is above its budget")
	}
}

func TestTheBytesReadPerTurnDoNotGrow(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 1), bounded(t)
	link := proxy.Start(t, c.Nodes[0].Client)
	const rounds, turns, size = 2, 40, 20_000
	chat := holdfast.NewWorkflow[int, int]("LARGE", "chat")
	handler := chat.Handle(func(ctx context.Context, job *holdfast.Job, round int) (int, error) {
		for turn := range turns {
			want := largestText()[round*turns+turn:][:size]
			saved, err := holdfast.Step(ctx, job, fmt.Sprint("model-", turn), func() (string, error) { return want, nil })
			if err == nil && saved != want {
				err = holdfast.Permanent(errors.New("the step has the value of another round"))
			}
			if err == nil {
				err = holdfast.Sleep(ctx, job, fmt.Sprint("pause-", turn), 20*time.Millisecond)
			}
			if err != nil {
				return 0, err
			}
		}
		if round < rounds {
			return 0, chat.Restart(ctx, job, round+1)
		}
		return round, nil
	})
	workInBackground(t, connectLibrary(t, "nats://"+link.Addr()), holdfast.Worker{}, handler)
	job, err := chat.Enqueue(ctx, connectLibrary(t, c.url), 1)
	check(t, err)
	_, err = job.Result(ctx)
	check(t, err)
	if _, read := link.Bytes(); read > 3*rounds*turns*size {
		t.Errorf("the worker has read %d bytes for journals of %d", read, rounds*turns*size)
	}
}
