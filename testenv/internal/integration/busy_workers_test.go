package integration

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// A worker that takes one job at a time must not buffer a second one, whose lease it would not renew.
func TestBusyWorkersHoldOneJobThroughLeaderChanges(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{Failover: true})
	queue(t, c.Nodes[0], 3)
	conns := clients(t, c)
	js := conns[0]
	type job struct {
		msg    jetstream.Msg
		finish chan struct{}
	}
	started := make(chan job)
	for _, worker := range conns {
		consumer, err := worker.Consumer(bounded(t), "Q", "c")
		if err != nil {
			t.Fatal(err)
		}
		loop, err := consumer.Consume(func(m jetstream.Msg) {
			j := job{m, make(chan struct{})}
			select {
			case started <- j:
				select {
				case <-j.finish:
				case <-t.Context().Done():
				}
			case <-t.Context().Done():
			}
		}, jetstream.PullMaxMessages(1))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(loop.Stop)
	}
	for i := range 20 {
		testcluster.Publish(t, js, "q.x", fmt.Sprint(i))
	}
	allStart := func(event string) (jobs []job) {
		for late := time.After(beforeHeartbeatCheck); len(jobs) < len(conns); {
			select {
			case j := <-started:
				jobs = append(jobs, j)
			case <-late:
				t.Fatalf("%d workers have a job after the %s", len(jobs), event)
			}
		}
		return jobs
	}
	info := func() *jetstream.ConsumerInfo {
		for until := bounded(t); ; {
			ctx, cancel := context.WithTimeout(until, attempt)
			consumer, err := js.Consumer(ctx, "Q", "c")
			if cancel(); err == nil {
				return consumer.CachedInfo()
			} else if until.Err() != nil {
				t.Fatal(err)
			}
		}
	}
	running := allStart("start")
	for _, event := range []string{"crash", "shutdown"} {
		old := c.Get(info().Cluster.Leader)
		testcluster.Publish(t, js, "q.x", "before the "+event) // commits the deliveries
		stop(t, map[string]func(context.Context) error{"crash": old.Kill, "shutdown": old.Stop}[event])
		if err := errors.Join(old.Start(bounded(t)), c.WaitReady(bounded(t))); err != nil {
			t.Fatal(err)
		}
		for _, j := range running {
			confirm(t, j.msg)
			close(j.finish)
		}
		running = allStart(event)
		for _, worker := range conns { // a round trip behind each worker's pulls
			testcluster.Publish(t, worker, "q.x", "after the "+event)
		}
		if got := info().NumAckPending; got != len(conns) {
			t.Fatalf("%d workers hold %d jobs after the %s", len(conns), got, event)
		}
	}
}

// confirm repeats a double ack until it is confirmed.
func confirm(t *testing.T, m jetstream.Msg) {
	t.Helper()
	for until := bounded(t); ; {
		ctx, cancel := context.WithTimeout(until, attempt)
		err := m.DoubleAck(ctx)
		if cancel(); err == nil {
			return
		} else if until.Err() != nil {
			t.Fatal(err)
		}
	}
}

// Each worker unsubscribes right behind its pull, so that the delivery races the end of the subscription.
func TestDrainingWorkersStrandNoMessage(t *testing.T) {
	t.Parallel()
	nc, consumer := queue(t, testenv.Start(t), 1)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	const messages = 300
	for range messages {
		if _, err := js.PublishAsync("q.x", nil); err != nil {
			t.Fatal(err)
		}
	}
	testcluster.Publish(t, js, "q.x", "last")
	received := make(chan *nats.Msg, 2*messages)
	for i := range messages {
		sub, err := nc.ChanSubscribe(nats.NewInbox(), received)
		if err != nil {
			t.Fatal(err)
		}
		if err := nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.Q.c", sub.Subject, nil); err != nil {
			t.Fatal(err)
		}
		for range i % 4 {
			if err := nc.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		if err := sub.Drain(); err != nil {
			t.Fatal(err)
		}
	}
	last, err := consumer.Consume(func(m jetstream.Msg) { received <- &nats.Msg{Reply: m.Reply(), Sub: &nats.Subscription{}} })
	if err != nil {
		t.Fatal(err)
	}
	defer last.Stop()
	seen := make(map[uint64]bool)
	for ctx := bounded(t); len(seen) <= messages; {
		select {
		case m := <-received:
			meta, err := m.Metadata()
			if err != nil || meta.NumDelivered != 1 || seen[meta.Sequence.Stream] {
				t.Fatalf("%s is not the first delivery of a message (%v)", m.Reply, err)
			}
			seen[meta.Sequence.Stream] = true
		case <-ctx.Done():
			t.Fatalf("%d of %d messages reached a worker", len(seen), messages+1)
		}
	}
}
