package worker_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func succeed(context.Context, *worker.Job) ([]byte, error) { return nil, nil }

func TestOutcomesWithoutHistory(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{})
	q.publish("payload", "Traceparent", "00-1-2-01", "baggage", "a=b")

	// An error that reads like a delay must not delay the retry.
	for i, failure := range []string{"3d", "1000h", `{"delay":3600000000000}`, "", "panic"} {
		err := q.runOne(func(_ context.Context, job *worker.Job) ([]byte, error) {
			trace := map[string]string{"traceparent": "00-1-2-01", "baggage": "a=b"}
			if job.Seq != 1 || job.Attempt != i+1 || job.Subject != "q.run" || string(job.Data) != "payload" || !maps.Equal(job.Trace, trace) {
				t.Errorf("attempt %d got %+v", i+1, job)
			}
			if failure == "panic" {
				panic("no such user")
			}
			return nil, errors.New(failure)
		})
		if err == nil || (err.Error() != failure && !strings.HasPrefix(err.Error(), "panic: no such user\n")) {
			t.Fatalf("failing with %q: %v", failure, err)
		}
	}
	check(t, q.runOne(func(_ context.Context, job *worker.Job) ([]byte, error) {
		return []byte("a result"), job.SetProgress("half")
	}))
	if n := q.stream("Q").State.Msgs; n != 0 {
		t.Fatalf("%d jobs remain after an ack with a result", n)
	}

	q.publish("malformed")
	cause := errors.New("no recipient")
	if err := q.runOne(func(context.Context, *worker.Job) ([]byte, error) {
		return nil, fmt.Errorf("sending: %w", worker.Permanent(cause))
	}); !errors.Is(err, cause) {
		t.Fatalf("RunOne returned %v", err)
	}
	q.awaitStored("Q_DEAD", 1)
	letter := must(must(q.js.Stream(bounded(t), "Q_DEAD")).GetMsg(bounded(t), 1))
	if got := letter.Header.Get("Holdfast-Dead-Detail"); got != "sending: no recipient" {
		t.Errorf("the dead letter's detail is %q", got)
	}
}

// A plain stream confirms a reply that it does not know without any effect.
func TestResultsAndSnoozesOnAPlainStream(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{})
	plain := must(q.js.CreateStream(bounded(t), jetstream.StreamConfig{Name: "P", Retention: jetstream.WorkQueuePolicy}))
	must(plain.CreateConsumer(bounded(t), jetstream.ConsumerConfig{Durable: "workers", AckWait: time.Hour}))
	must(q.js.Publish(bounded(t), "P", nil))
	for _, outcome := range []error{worker.Snooze(0), worker.Snooze(time.Millisecond), nil} {
		err := worker.RunOne(bounded(t), q.nc, worker.Config{Queue: "P"}, func(context.Context, *worker.Job) ([]byte, error) {
			return []byte("a result"), outcome
		})
		if !errors.Is(err, outcome) {
			t.Fatalf("RunOne returned %v, want %v", err, outcome)
		}
	}
	q.awaitStored("P", 0)
}

func TestPullsOnlyForFreeSlots(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{})
	for i := range 10 {
		q.publish(strconv.Itoa(i))
	}
	pulls := make(chan *nats.Msg, 100)
	must(q.nc.ChanSubscribe("$JS.API.CONSUMER.MSG.NEXT.Q.workers", pulls))
	started, finish := make(chan struct{}, 10), make(chan struct{})
	start(t, q.nc, worker.Config{Concurrency: 4, Grace: -1}, func(ctx context.Context, _ *worker.Job) ([]byte, error) {
		started <- struct{}{}
		select {
		case <-finish:
		case <-ctx.Done():
		}
		return nil, nil
	})
	for _, step := range []struct{ batch, delivered int }{{4, 4}, {1, 5}, {1, 6}} {
		if got := string(receive(t, pulls).Data); !strings.Contains(got, fmt.Sprintf(`"batch":%d,`, step.batch)) {
			t.Fatalf("pulled %s with %d free slots", got, step.batch)
		}
		for range step.batch {
			receive(t, started)
		}
		poll.For(t, "the last ack is stored", func() bool { return q.stream("Q").State.Msgs == uint64(10+4-step.delivered) })
		if info := q.consumer(); info.NumAckPending != 4 || info.NumWaiting != 0 || int(info.Delivered.Consumer) != step.delivered {
			t.Fatalf("with four busy slots: %+v", info)
		}
		finish <- struct{}{}
	}
}

func TestLimitLowersTheConcurrency(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{})
	pulls := make(chan *nats.Msg, 100)
	must(q.nc.ChanSubscribe("$JS.API.CONSUMER.MSG.NEXT.Q.workers", pulls))
	calls := 0
	start(t, q.nc, worker.Config{Concurrency: 8, Limit: func() int { calls++; return min(calls-1, 1) * 3 }}, succeed)
	if got := string(receive(t, pulls).Data); !strings.Contains(got, `"batch":3,`) {
		t.Fatalf("pulled %s with the limits 0 and 3", got)
	}
}

func TestRenewsUntilTheLeaseIsLost(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{AckWait: time.Second, MaxDeliver: 1})
	q.publish("long")
	replies := q.watchReplies()
	cause := make(chan error, 1)
	start(t, q.nc, worker.Config{Grace: -1, OutlastOutages: true}, func(ctx context.Context, _ *worker.Job) ([]byte, error) {
		<-ctx.Done()
		cause <- context.Cause(ctx)
		return nil, ctx.Err()
	})
	renewal := receive(t, replies)
	if string(renewal.Data) != "+WPI" {
		t.Fatalf("the worker sent %q", renewal.Data)
	}
	check(t, q.nc.Publish(renewal.Subject, []byte("-NAK"))) // ends the lease behind the worker's back
	if err := receive(t, cause); !errors.Is(err, worker.ErrLeaseLost) {
		t.Fatalf("the handler was stopped with %v", err)
	}
	awaitReply(t, replies, "-NAK context canceled")
}

func TestShutdownWaitsForRunningJobs(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{})
	q.publish("running")
	started, finish := make(chan struct{}), make(chan struct{})
	w := start(t, q.nc, worker.Config{Concurrency: 2, Grace: patience}, func(ctx context.Context, _ *worker.Job) ([]byte, error) {
		close(started)
		<-finish
		return nil, ctx.Err()
	})
	receive(t, started)
	w.stop()
	poll.For(t, "only the inbox for requests is left", func() bool { return q.nc.NumSubscriptions() == 1 })
	q.publish("later")
	close(finish)
	check(t, w.wait())
	check(t, q.runOne(func(_ context.Context, job *worker.Job) ([]byte, error) {
		if string(job.Data) != "later" || job.Attempt != 1 {
			t.Errorf("the next worker got %q, attempt %d", job.Data, job.Attempt)
		}
		return nil, nil
	}))
	q.awaitStored("Q", 0)
}

func TestRejectsWhatCannotWork(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{})
	must(q.js.CreateConsumer(bounded(t), "Q_DEAD", jetstream.ConsumerConfig{Durable: "all", AckPolicy: jetstream.AckAllPolicy}))
	for want, cfg := range map[string]worker.Config{
		`"" is not the name of a queue`:         {},
		`"a.b" is not the name of a consumer`:   {Queue: "Q", Consumer: "a.b"},
		`"*" is not the name of a domain`:       {Queue: "Q", Domain: "*"},
		"the concurrency is -1":                 {Queue: "Q", Concurrency: -1},
		`there is no queue "R"`:                 {Queue: "R"},
		`queue "Q" has no consumer "others"`:    {Queue: "Q", Consumer: "others"},
		"not a pull consumer with explicit ack": {Queue: "Q_DEAD", Consumer: "all"},
	} {
		if err := worker.Run(bounded(t), q.nc, cfg, succeed); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %s", cfg, err, want)
		}
	}
	for _, text := range []string{strings.Repeat("x", 513), "a\r\nHoldfast-Error: b"} {
		if job := (&worker.Job{}); job.SetProgress(text) == nil || job.Progress() != "" {
			t.Errorf("the progress %q was accepted", text)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := worker.RunOne(ctx, q.nc, worker.Config{Queue: "Q"}, succeed); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("RunOne on an empty queue: %v", err)
	}
}

func TestEndsWithItsConsumerOrConnection(t *testing.T) {
	t.Parallel()
	for want, end := range map[string]func(*queue, *nats.Conn){
		"has no consumer":   func(q *queue, _ *nats.Conn) { check(q.t, q.js.DeleteConsumer(bounded(q.t), "Q", "workers")) },
		"there is no queue": func(q *queue, _ *nats.Conn) { check(q.t, q.js.DeleteStream(bounded(q.t), "Q")) },
		"connection closed": func(_ *queue, nc *nats.Conn) { nc.Close() },
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			q := startQueue(t, jetstream.ConsumerConfig{AckWait: time.Second})
			q.publish("keeps the only slot busy")
			nc, started := connect(t, q.nc.ConnectedUrl()), make(chan struct{}, 100)
			w := start(t, nc, worker.Config{}, func(ctx context.Context, _ *worker.Job) ([]byte, error) {
				started <- struct{}{}
				<-ctx.Done()
				return nil, ctx.Err()
			})
			receive(t, started)
			end(q, nc)
			done := make(chan error, 1)
			go func() { done <- w.wait() }()
			if err := receive(t, done); err == nil || (!strings.Contains(err.Error(), want) && !strings.Contains(err.Error(), "no consumer")) {
				t.Errorf("Run returned %v", err)
			}
		})
	}
}

// The jobs finish while there is no leader, so their first acks are lost. Their leases outlast the test.
func TestAcksSurviveALeaderCrash(t *testing.T) {
	t.Parallel()
	const jobs = 8
	cluster := testcluster.Start(t, 3, testcluster.Options{Failover: true, Configure: oneGroup})
	q := addQueue(t, cluster.Nodes[0].URL(), jetstream.ConsumerConfig{AckWait: time.Hour}).addHistory()

	// There is a worker on each node, and one slot has an open pull.
	var runs [jobs + 2]atomic.Int32
	finish := make(chan struct{})
	release := sync.OnceFunc(func() { close(finish) })
	defer release()
	var started atomic.Int32
	for _, n := range cluster.Nodes {
		start(t, connect(t, n.URL()), worker.Config{Concurrency: 3}, func(_ context.Context, job *worker.Job) ([]byte, error) {
			runs[job.Seq].Add(1)
			started.Add(1)
			<-finish
			return job.Data, nil
		})
	}
	for i := range jobs {
		q.publish(strconv.Itoa(i))
	}
	poll.For(t, "all jobs run", func() bool { return started.Load() == jobs })
	leader := must(cluster.Node(q.stream("Q").Cluster.Leader))
	check(t, leader.Kill(bounded(t)))
	release()
	q.awaitStored("Q", 0)
	q.publish("after the crash")
	q.awaitStored("Q", 0)
	for seq := 1; seq <= jobs+1; seq++ {
		if n, info := runs[seq].Load(), q.job(jsapi.VerbJobInfo, seq); n != 1 || !bytes.Equal(info.Result, info.Data) {
			t.Errorf("job %d ran %d times, and has the result %q", seq, n, info.Result)
		}
	}
}

func TestAResultIsSentInOneReply(t *testing.T) {
	t.Parallel()
	q := startQueue(t, jetstream.ConsumerConfig{})
	q.addHistory()
	replies := must(q.nc.SubscribeSync("$JS.ACK.>"))
	q.publish("payload")
	check(t, q.runOne(func(context.Context, *worker.Job) ([]byte, error) { return []byte("42"), nil }))
	check(t, q.nc.Flush())
	if count, _, _ := replies.Pending(); count != 1 {
		t.Errorf("the worker has sent %d replies", count)
	}
}
