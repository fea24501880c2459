package worker_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestHistoryKeepsResultsErrorsAndProgress(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{}).addHistory()
	q.publish("job", "holdfast-id", "order-17")
	large := bytes.Repeat([]byte(" \x00\xff\n"), jsapi.MaxJobValue/4+1)
	var warnings []error
	cfg := worker.Config{Queue: "Q", OnError: func(err error) { warnings = append(warnings, err) }}
	progress := ""
	for i, run := range []struct {
		attempt int
		outcome error
	}{{1, worker.Snooze(-time.Second)}, {1, errors.New("two\nlines")}, {2, errors.New("5m")}, {3, worker.Snooze(0)}, {3, nil}} {
		err := worker.RunOne(bounded(t), q.nc, cfg, func(_ context.Context, job *worker.Job) ([]byte, error) {
			if job.ID != "order-17" || job.Attempt != run.attempt || job.Progress() != progress {
				t.Errorf("run %d got %+v", i, job)
			}
			progress = "step " + strconv.Itoa(i)
			check(t, job.SetProgress(progress))
			return large, run.outcome
		})
		if !errors.Is(err, run.outcome) {
			t.Fatalf("run %d returned %v", i, err)
		}
	}
	info := q.job(jsapi.VerbJobInfo, 1)
	var texts []string
	for _, e := range info.Errors {
		texts = append(texts, e.Text)
	}
	if info.State != jsapi.JobDone || info.Attempts != 3 || info.Progress != progress || info.Worker != "tester" ||
		!info.ResultTruncated ||
		!bytes.Equal(info.Result, large[:jsapi.MaxJobValue]) || !cmp.Equal(texts, []string{"two\nlines", "5m"}) {
		size := len(info.Result)
		info.Result = nil
		t.Errorf("the record has a result of %d bytes: %+v", size, info)
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0].Error(), "was cut to 4194304") {
		t.Errorf("warnings: %v", warnings)
	}
}

func TestAHoldUsesAnAttemptOnlyOnRequest(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{}).addHistory()
	q.publish("job")
	hold := worker.HoldQueue(errors.New("busy"), time.Millisecond)
	for attempts, outcome := range []error{hold, worker.UseAttempt(hold)} {
		err := q.runOne(func(context.Context, *worker.Job) ([]byte, error) { return nil, outcome })
		if info := q.job(jsapi.VerbJobInfo, 1); err == nil || info.Attempts != uint64(attempts) || info.HeldRuns != 1 {
			t.Errorf("after %v, the job is %+v", err, info)
		}
	}
}

func TestRetryAfterDelaysAndUsesAnAttempt(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{}).addHistory()
	q.publish("job", "Holdfast-Tenant", "acme", "holdfast-key", "k")
	busy := errors.New("busy")
	err := q.runOne(func(_ context.Context, job *worker.Job) ([]byte, error) {
		if job.Tenant != "acme" || job.Key != "k" {
			t.Errorf("got %+v", job)
		}
		return nil, worker.RetryAfter(busy, time.Hour)
	})
	info := q.job(jsapi.VerbJobInfo, 1)
	if !errors.Is(err, busy) || info.State != jsapi.JobDelayed || info.Attempts != 1 || info.Errors[0].Text != "busy" {
		t.Errorf("after %v, the job is %+v", err, info)
	}
}

// untilStopped returns a handler that reports progress until its context ends.
func untilStopped(started chan<- struct{}) worker.Handler {
	return func(ctx context.Context, job *worker.Job) ([]byte, error) {
		close(started)
		for ctx.Err() == nil {
			_ = job.SetProgress("busy")
			select {
			case <-ctx.Done():
			case <-time.After(10 * time.Millisecond):
			}
		}
		return nil, context.Cause(ctx)
	}
}

func TestCancelStopsTheHandlerAndFreesTheKey(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{AckWait: time.Hour})
	q.publish("cancelled", "Holdfast-Key", "k")
	q.publish("next", "Holdfast-Key", "k")
	started, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- q.runOne(untilStopped(started)) }()
	receive(t, started)
	q.job(jsapi.VerbJobCancel, 1)
	if err := receive(t, done); !errors.Is(err, worker.ErrCancelled) {
		t.Fatalf("the handler was stopped with %v", err)
	}
	check(t, q.runOne(succeed))
	q.awaitStored("Q", 0)
}

func TestTimeoutIsTheHandlersDeadline(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{MaxDeliver: 1}).addHistory()
	q.publish("slow", "Holdfast-Timeout", "1s")
	replies := q.watchReplies()
	err := q.runOne(func(ctx context.Context, job *worker.Job) ([]byte, error) {
		if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline) > time.Second {
			t.Errorf("the deadline is %v", deadline)
		}
		return untilStopped(make(chan struct{}))(ctx, job)
	})
	// On a starved machine, the server's answer can come before the worker's own timer.
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, worker.ErrLeaseLost) {
		t.Fatalf("RunOne returned %v", err)
	}
	awaitReply(t, replies, "-NAK ") // says that the job has stopped
	q.awaitStored("Q_DEAD", 1)
	if info := q.job(jsapi.VerbJobInfo, 1); len(info.Errors) != 1 || info.Errors[0].Reason != "timeout" {
		t.Errorf("the record is %+v", info)
	}
}

// Each job has one attempt, and a lease that outlasts the test. Jobs arrive while workers stop, with and without a grace
// period, so a stranded delivery or a used attempt would leave its job unfinished.
func TestRestartsUseNoAttempt(t *testing.T) {
	t.Parallel()
	nodes, workers, jobs := 1, 4, 300
	if os.Getenv("SOAK") == "1" {
		nodes, workers, jobs = 3, 8, 10_000
	}
	const restarts = 20
	cluster := testcluster.Start(t, nodes, testcluster.Options{Configure: oneGroup})
	q := addQueue(t, cluster.Nodes[0].URL(), jetstream.ConsumerConfig{AckWait: time.Hour, MaxDeliver: 1})
	finished := make([]atomic.Int32, jobs+1)
	handle := func(ctx context.Context, job *worker.Job) ([]byte, error) {
		select {
		case <-time.After(time.Duration(job.Seq%8) * time.Millisecond):
			finished[job.Seq].Add(1)
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	var stopping sync.WaitGroup
	fleet := make([]func(), workers)
	deploy := func() {
		for i, stop := range fleet {
			if stop != nil {
				stopping.Go(stop)
			}
			nc := connect(t, cluster.Nodes[i%nodes].URL())
			w := start(t, nc, worker.Config{Concurrency: 3, Grace: time.Duration(i%2) * -1}, handle)
			fleet[i] = func() {
				if w.stop(); w.wait() != nil {
					t.Error(w.wait())
				}
				nc.Close()
			}
		}
	}
	for i := range jobs {
		if i%(jobs/restarts) == 0 {
			deploy()
		}
		q.publish(strconv.Itoa(i))
	}
	stopping.Wait()
	q.awaitStored("Q", 0)
	for seq := 1; seq <= jobs; seq++ {
		if n := finished[seq].Load(); n != 1 {
			t.Errorf("job %d finished %d times", seq, n)
		}
	}
	if n := q.stream("Q_DEAD").State.Msgs; n != 0 {
		t.Errorf("%d dead letters", n)
	}
}

func TestACheckpointWithoutHistoryFailsTheAttempt(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{})
	q.publish("job")
	err := q.runOne(func(ctx context.Context, job *worker.Job) ([]byte, error) {
		if err := job.SaveCheckpoint(ctx, []byte("paid")); err == nil || job.Checkpoint() != nil {
			t.Errorf("saved %q, with the error %v", job.Checkpoint(), err)
		}
		return nil, worker.WithCheckpoint(worker.Snooze(time.Hour), []byte("slept"))
	})
	if info := q.job(jsapi.VerbJobInfo, 1); err == nil || !strings.Contains(err.Error(), "needs history") || info.Attempts != 1 {
		t.Errorf("after %v, the job is %+v", err, info)
	}
}
