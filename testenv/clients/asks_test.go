package clients

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func connectLibrary(t *testing.T, urls string) *holdfast.Client {
	t.Helper()
	client, err := holdfast.Connect(urls, holdfast.WithRequestTimeout(2*time.Minute), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	check(t, err)
	t.Cleanup(client.Close)
	return client
}

// workInBackground runs a worker until the end of the test, or until stop is called.
func workInBackground(t *testing.T, client *holdfast.Client, settings holdfast.Worker, handlers ...holdfast.Handler) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	worker.Go(func() {
		if err := client.Work(ctx, settings, handlers...); err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	})
	stop = func() {
		cancel()
		worker.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func TestOfTwentyAnswersOneCountsDuringALeaderKill(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 3), bounded(t)
	client, pay := connectLibrary(t, c.URLs()), holdfast.NewWorkflow[int, []int]("SHOP", "pay")
	const invoices = 3
	mailed := make(chan *holdfast.OpenAsk, 2*invoices)
	workInBackground(t, client, holdfast.Worker{}, pay.Handle(func(ctx context.Context, job *holdfast.Job, _ int) (answers []int, _ error) {
		for invoice := range invoices {
			answer, _, err := holdfast.Ask[int](ctx, job, fmt.Sprint("approve-", invoice), invoice, time.Hour, func(ask *holdfast.OpenAsk) error {
				mailed <- ask
				return nil
			})
			if err != nil {
				return nil, err
			}
			answers = append(answers, answer)
		}
		return answers, nil
	}))
	job, err := pay.Enqueue(ctx, client, 0)
	check(t, err)
	leader, err := c.Leader(ctx, streamGroup)
	check(t, err)

	var winners []int
	for invoice := range invoices {
		ask := receive(t, mailed)
		for string(ask.Question) != fmt.Sprint(invoice) { // the kill may repeat a mail
			ask = receive(t, mailed)
		}
		var senders sync.WaitGroup
		var counted, winner atomic.Int64
		for sender := range 20 {
			senders.Go(func() {
				if invoice == 1 && sender == 10 {
					if err := leader.Kill(); err != nil {
						t.Error(err)
					}
				}
				switch outcome, err := ask.Answer(ctx, 100*invoice+sender); outcome {
				case holdfast.AnswerStored:
					counted.Add(1)
					winner.Store(int64(100*invoice + sender))
				case holdfast.AnswerDuplicate:
				default:
					t.Errorf("an answer to %s is %q: %v", ask.Name, outcome, err)
				}
			})
		}
		senders.Wait()
		if counted.Load() != 1 {
			t.Fatalf("%d answers to %s count", counted.Load(), ask.Name)
		}
		winners = append(winners, int(winner.Load()))
	}
	if answers, err := job.Result(ctx); err != nil || fmt.Sprint(answers) != fmt.Sprint(winners) {
		t.Errorf("the job has read %v, but %v count: %v", answers, winners, err)
	}
	if outcome, err := client.Answer(ctx, "SHOP", "1-0000000000000000", 1); outcome != holdfast.AnswerClosed {
		t.Errorf("an unknown ask is %q: %v", outcome, err)
	}
}

// Each parent holds a lock that its child needs, and waits for the child in a goroutine that the library cannot see.
func TestParentsWithHiddenWaitsFreeTheirSlotsAndTheirTenant(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 1), bounded(t)
	client := connectLibrary(t, c.URLs())
	parent, child := holdfast.NewWorkflow[int, []int]("AGENTS", "parent"), holdfast.NewTask[int, int]("AGENTS", "child")
	var lock sync.RWMutex
	workInBackground(t, client, holdfast.Worker{Concurrency: 2},
		parent.Handle(func(ctx context.Context, job *holdfast.Job, n int) (results []int, err error) {
			lock.RLock()
			defer lock.RUnlock()
			var tool sync.WaitGroup
			tool.Go(func() { results, err = holdfast.Map(ctx, job, "sub-agent", child, []int{n}) })
			tool.Wait()
			return results, err
		}),
		child.Handle(func(_ context.Context, _ *holdfast.Job, n int) (int, error) {
			lock.Lock()
			defer lock.Unlock()
			return 2 * n, nil
		}))
	check(t, client.Queue("AGENTS").Configure(ctx, holdfast.QueueSettings{TenantMaxRunning: 2}))
	var jobs []*holdfast.Ref[int, []int]
	for n := range 10 {
		job, err := parent.Enqueue(ctx, client, n, holdfast.Tenant("free-plan"))
		check(t, err)
		jobs = append(jobs, job)
	}
	for n, job := range jobs {
		if got, err := job.Result(ctx); err != nil || fmt.Sprint(got) != fmt.Sprint([]int{2 * n}) {
			t.Errorf("parent %d got %v, %v", n, got, err)
		}
	}
}
