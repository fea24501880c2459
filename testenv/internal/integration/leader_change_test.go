package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// beforeHeartbeatCheck is less than the 30 s after which a default worker recovers without help.
const beforeHeartbeatCheck = 20 * time.Second

// stockWorker reads a consumer of its own with default options.
type stockWorker struct {
	name         string
	got          chan string
	noResponders atomic.Int64
}

func (w *stockWorker) handle(m jetstream.Msg) {
	_ = m.Ack() // a lost ack only causes a redelivery
	w.got <- string(m.Data())
}

func (w *stockWorker) failed(err error) {
	if errors.Is(err, nats.ErrNoResponders) {
		w.noResponders.Add(1)
	}
}

func startStockWorker(t *testing.T, n *testenv.Node, js jetstream.JetStream, kind string) *stockWorker {
	t.Helper()
	w := &stockWorker{name: kind + "-" + n.ID(), got: make(chan string, 1000)}
	// A job that is on its way when its worker reconnects must return before the test gives up.
	c, err := js.CreateConsumer(bounded(t), "Q", jetstream.ConsumerConfig{Durable: w.name, AckWait: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	switch kind {
	case "consume":
		cc, err := c.Consume(w.handle, jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { w.failed(err) }))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cc.Stop)
	case "messages":
		it, err := c.Messages()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(it.Stop)
		wg.Go(func() {
			for m, err := it.Next(); err == nil; m, err = it.Next() {
				w.handle(m)
			}
		})
	default:
		wg.Go(func() { w.fetch(t.Context(), c) })
	}
	return w
}

func (w *stockWorker) fetch(ctx context.Context, c jetstream.Consumer) {
	pace := time.NewTicker(readyPoll)
	defer pace.Stop()
	for ; ctx.Err() == nil; <-pace.C {
		wait, cancel := context.WithTimeout(ctx, jetstream.DefaultExpires)
		if m, err := c.Next(jetstream.FetchContext(wait)); err == nil {
			w.handle(m)
		} else {
			w.failed(err)
		}
		cancel()
	}
}

func (w *stockWorker) await(t *testing.T, text string) {
	t.Helper()
	for late := time.After(beforeHeartbeatCheck); ; {
		select {
		case got := <-w.got:
			if got == text {
				return
			}
		case <-late:
			t.Fatalf("worker %s is stalled after the %s", w.name, text)
		}
	}
}

// Workers with default options continue after a step-down, a graceful shutdown and a crash of the leader.
func TestWorkersOutlastLeaderChanges(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{Failover: true})
	queue(t, c.Nodes[0], 3)
	var workers []*stockWorker
	conns := make(map[*testenv.Node]jetstream.JetStream)
	for i, js := range clients(t, c) {
		conns[c.Nodes[i]] = js
		for _, kind := range []string{"consume", "messages", "fetch"} {
			workers = append(workers, startStockWorker(t, c.Nodes[i], js, kind))
		}
	}
	js := conns[c.Nodes[0]]
	leader := func() *testenv.Node {
		s, err := js.Stream(bounded(t), "Q")
		if err != nil {
			t.Fatal(err)
		}
		n := c.Get(s.CachedInfo().Cluster.Leader)
		return n
	}
	allReceive := func(event string) {
		testcluster.Publish(t, js, "q.x", event)
		for _, w := range workers {
			w.await(t, event)
		}
	}
	allReceive("start")

	for i, call := range []string{"STREAM.LEADER.STEPDOWN.Q", "CONSUMER.LEADER.STEPDOWN.Q.c"} {
		var before *testenv.Node
		for ctx := bounded(t); ; { // a transfer is rejected while the followers of a loaded machine are slow
			before = leader()
			reply, err := js.Conn().RequestWithContext(ctx, "$JS.API."+call, nil)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(string(reply.Data), `"success":true`) {
				break
			}
			t.Logf("%s: %s", call, reply.Data)
		}
		if leader() == before {
			t.Fatalf("%s still leads after %s", before.ID(), call)
		}
		allReceive(fmt.Sprint("step-down ", i))
	}
	for _, w := range workers {
		if n := w.noResponders.Load(); n > 0 {
			t.Errorf("worker %s met no responders %d times during planned transfers", w.name, n)
		}
	}

	for event, end := range map[string]func(*testenv.Node, context.Context) error{"shutdown": (*testenv.Node).Stop, "crash": (*testenv.Node).Kill} {
		old := leader()
		for n, other := range conns {
			if n != old && other.Conn().IsConnected() && other.Conn().ConnectedServerName() != old.ID() {
				js = other
			}
		}
		stop(t, func(ctx context.Context) error { return end(old, ctx) })
		if err := errors.Join(old.Start(bounded(t)), c.WaitReady(bounded(t))); err != nil {
			t.Fatal(err)
		}
		allReceive(event)
	}
}
