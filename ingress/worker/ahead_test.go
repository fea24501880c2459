package worker_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/worker"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const backlog = 2000

// startBacklog returns a queue with many jobs, and the number of pulls that have leased ahead from it.
func startBacklog(t *testing.T) (*queue, *atomic.Int64) {
	q := startQueue(t, jetstream.ConsumerConfig{MaxAckPending: -1})
	for range backlog {
		must(q.js.PublishAsync("q.run", nil))
	}
	q.awaitStored("Q", backlog)
	var ahead atomic.Int64
	must(q.nc.Subscribe("$JS.API.CONSUMER.MSG.NEXT.Q.workers", func(m *nats.Msg) {
		if strings.Contains(string(m.Data), `"holdfast_ahead":true`) {
			ahead.Add(1)
		}
	}))
	return q, &ahead
}

func TestQuickHandlersLeaseAheadAndShareTheirReplies(t *testing.T) {
	t.Parallel()
	q, ahead := startBacklog(t)
	messages := must(q.nc.SubscribeSync("$JS.ACK.>"))
	var runs atomic.Int64
	start(t, q.nc, worker.Config{Concurrency: 2}, func(context.Context, *worker.Job) ([]byte, error) {
		runs.Add(1)
		return nil, nil
	})
	q.awaitStored("Q", 0)
	if sent, _, _ := messages.Pending(); runs.Load() != backlog || ahead.Load() == 0 || sent >= backlog {
		t.Errorf("%d runs, with %d pulls ahead and %d messages of replies", runs.Load(), ahead.Load(), sent)
	}
}

func TestALimitReturnsTheJobsThatWereLeasedAhead(t *testing.T) {
	t.Parallel()
	q, ahead := startBacklog(t)
	var limit, runs, retries atomic.Int64
	var hasPaused atomic.Bool
	limit.Store(2)
	cfg := worker.Config{Concurrency: 2, Limit: func() int { return int(limit.Load()) }}
	start(t, q.nc, cfg, func(_ context.Context, job *worker.Job) ([]byte, error) {
		if ahead.Load() > 0 && !hasPaused.Swap(true) {
			limit.Store(0)
		}
		runs.Add(1)
		retries.Add(int64(job.Attempt - 1))
		return nil, nil
	})
	poll.For(t, "the paused worker holds no job", func() bool {
		info := q.consumer()
		return limit.Load() == 0 && info.NumAckPending == 0 && info.NumWaiting == 0
	})
	paused, pulls := runs.Load(), ahead.Load()
	limit.Store(1)
	poll.For(t, "the worker continues", func() bool { return runs.Load() >= min(paused+50, backlog) })
	if paused == backlog || ahead.Load() != pulls {
		t.Errorf("%d jobs ran before the pause, and the limited worker sent %d pulls ahead", paused, ahead.Load()-pulls)
	}
	limit.Store(2)
	q.awaitStored("Q", 0)
	if runs.Load() != backlog || retries.Load() != 0 {
		t.Errorf("%d runs, with %d used attempts", runs.Load(), retries.Load())
	}
}

func TestRunOneLeasesOneJobOfABacklog(t *testing.T) {
	t.Parallel()
	q, _ := startBacklog(t)
	check(t, worker.RunOne(bounded(t), q.nc, worker.Config{Queue: "Q", Concurrency: 8}, succeed))
	if info := q.consumer(); info.Delivered.Consumer != 1 || q.stream("Q").State.Msgs != backlog-1 {
		t.Errorf("the consumer is %+v", info)
	}
}

// At a full quota, the server would ask for a coalesced checkpoint again and again, in place of rejecting it.
func TestACheckpointIsNotCoalesced(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{}).addHistory()
	q.publish("job")
	messages := must(q.nc.SubscribeSync("$JS.ACK.>"))
	check(t, q.runOne(func(ctx context.Context, job *worker.Job) ([]byte, error) {
		return nil, job.SaveCheckpoint(ctx, []byte("paid"))
	}))
	if m := must(messages.NextMsg(patience)); m.Header.Get("Holdfast-Checkpoint") != "cGFpZA==" {
		t.Errorf("the first reply is %+v", m)
	}
}
