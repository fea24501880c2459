package suite

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func TestADeletedQueueIsRestoredUnderItsWorkersThroughALeaderKill(t *testing.T) {
	t.Parallel()
	jobs, workflows := 1000, 10
	if soak {
		jobs, workflows = 100_000, 1000
	}
	c := startCluster(t, 3)
	q, neighbour := newQueueOn(t, c), newQueueOn(t, c)
	client, err := holdfast.Connect(c.URLs(), holdfast.WithRequestTimeout(patience), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	check(t, err)
	defer client.Close()
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()

	plain, order := holdfast.NewTask[int, int](q.name, "plain"), holdfast.NewWorkflow[int, int](q.name, "order")
	other := holdfast.NewTask[int, int](neighbour.name, "other")
	var ran, ranNextDoor sync.Map
	var charges, confirmed atomic.Int64
	note := func(in *sync.Map) func(context.Context, *holdfast.Job, int) (int, error) {
		return func(_ context.Context, _ *holdfast.Job, n int) (int, error) {
			in.Store(n, true)
			return n, nil
		}
	}
	running.Go(func() {
		err := client.Work(ctx, holdfast.Worker{Concurrency: 256}, plain.Handle(note(&ran)), other.Handle(note(&ranNextDoor)),
			order.Handle(func(ctx context.Context, job *holdfast.Job, n int) (int, error) {
				charged, err := holdfast.Step(ctx, job, "charge", func() (int, error) { charges.Add(1); return n, nil })
				if err != nil {
					return 0, err
				}
				tip, _, err := holdfast.WaitFor[int](ctx, job, "tip", time.Hour)
				return charged + tip, err
			}))
		if ctx.Err() == nil {
			t.Errorf("the worker has stopped: %v", err)
		}
	})
	running.Go(func() {
		for ; ctx.Err() == nil; <-time.After(20 * time.Millisecond) {
			if _, err := other.Enqueue(ctx, client, int(confirmed.Load())); err == nil {
				confirmed.Add(1)
			} else if ctx.Err() == nil {
				t.Errorf("the neighbour: %v", err)
			}
		}
	})

	for n := range workflows {
		_, err := order.Enqueue(ctx, client, n, holdfast.ID(fmt.Sprint("order-", n)))
		check(t, err)
	}
	for n := range workflows {
		q.await(uint64(n+1), "waiting", "delayed")
	}
	q.holdfast("queue pause")
	items := make([]holdfast.Item[int], jobs)
	for n := range items {
		items[n].Args = n
	}
	for part := range slices.Chunk(items, 1000) {
		_, err := plain.EnqueueMany(ctx, client, part)
		check(t, err)
	}
	admin, file := followerOf(t, c).Admin, filepath.Join(t.TempDir(), "jobs.backup")
	operate := func(code int, args ...string) string {
		cmd := exec.CommandContext(bounded(t), binary, append(args, "--admin", admin)...)
		out, _ := cmd.CombinedOutput()
		equal(t, "the exit code after "+string(out), cmd.ProcessState.ExitCode(), code)
		return string(out)
	}
	operate(0, "backup", file)
	saved := charges.Load()
	q.holdfast("queue rm", "--force", "--permanent")
	equal(t, "jobs in the queue that the worker has declared again", q.state("").Messages, 0)
	contains(t, operate(1, "queue", "restore", q.name, file, "--no-skip-ended"), "--replace-empty")

	content, err := os.ReadFile(file)
	check(t, err)
	content[len(content)-20]++
	check(t, os.WriteFile(file+".corrupt", content, 0o600))
	contains(t, operate(3, "queue", "restore", q.name, file+".corrupt", "--replace-empty"), "corrupt")
	equal(t, "the queue after a corrupt backup", q.state(""), streamState{})

	// The leader dies once it has stored some of the rows.
	leader, proxy := leaderOf(t, c), httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: admin})
	var kill sync.Once
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxy.ServeHTTP(w, r)
		if r.ContentLength > 32<<10 {
			kill.Do(func() { check(t, leader.Kill()) })
		}
	}))
	defer front.Close()
	admin = front.URL
	began := time.Now()
	out := operate(0, "queue", "restore", q.name, file, "--replace-empty", "--no-skip-ended")
	t.Logf("after %v:\n%s", time.Since(began), out)
	contains(t, out, "Starting again")
	equal(t, "restored jobs", q.state("").Messages, uint64(jobs+workflows))

	q.holdfast("queue resume")
	for n := range workflows {
		check(t, order.ByID(client, fmt.Sprint("order-", n)).Signal(ctx, "tip", 7))
	}
	q.awaitDone(uint64(jobs + workflows))
	for n := range workflows {
		result, err := order.ByID(client, fmt.Sprint("order-", n)).Result(bounded(t))
		check(t, err)
		equal(t, "the result of a workflow", result, n+7)
	}
	equal(t, "runs of the saved step", charges.Load(), saved)
	for in, count := range map[*sync.Map]int{&ran: jobs, &ranNextDoor: int(confirmed.Load())} {
		eventually(t, func() error {
			for n := range count {
				if _, found := in.Load(n); !found {
					return fmt.Errorf("job %d of %d has not run", n, count)
				}
			}
			return nil
		})
	}
}
