package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestMain(m *testing.M) {
	var late []goleak.Option // memberlist's own end a moment after its shutdown
	for _, f := range []string{"streamListen", "packetListen", "packetHandler", "triggerFunc", "handleIndirectPing.func2", "pushPullTrigger"} {
		late = append(late, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist)."+f))
	}
	goleak.VerifyTestMain(m, late...)
}

// readyPoll is the pause between two checks of a condition.
const readyPoll = 20 * time.Millisecond

// soon bounds what must happen within a moment, on a machine that does other things, too.
const soon = 30 * time.Second

func bounded(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), soon)
	t.Cleanup(cancel)
	return ctx
}

func stop(t *testing.T, f func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), soon)
	defer cancel()
	if err := f(ctx); err != nil {
		t.Error(err)
	}
}

// queue makes a stream of the subjects q.> with a consumer, and returns a connection.
func queue(t *testing.T, n *testenv.Node, replicas int) (*nats.Conn, jetstream.Consumer) {
	t.Helper()
	js := testcluster.Connect(t, n.URL())
	var c jetstream.Consumer
	testcluster.Retry(t, func(ctx context.Context) error {
		s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "Q", Subjects: []string{"q.>"}, Replicas: replicas})
		if err == nil {
			c, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c", AckWait: time.Hour})
		}
		return err
	})
	return js.Conn(), c
}

const next = "$JS.API.CONSUMER.MSG.NEXT.Q.c"

// ask sends a pull request that waits, and returns when it does.
func ask(t *testing.T, nc *nats.Conn, c jetstream.Consumer, waiting int) *nats.Subscription {
	t.Helper()
	sub, err := nc.SubscribeSync(nats.NewInbox())
	if err == nil {
		err = nc.PublishRequest(next, sub.Subject, []byte(`{"batch":10,"expires":60000000000}`))
	}
	if err != nil {
		t.Fatal(err)
	}
	for {
		info, err := c.Info(bounded(t))
		if err != nil {
			t.Fatal(err)
		}
		if info.NumWaiting >= waiting {
			return sub
		}
	}
}

func TestStopTellsWaitingClients(t *testing.T) {
	t.Parallel()
	n := testenv.Start(t)
	nc, c := queue(t, n, 1)
	sub := ask(t, nc, c, 1)
	stop(t, n.Stop)
	m, err := sub.NextMsgWithContext(bounded(t))
	if err != nil {
		t.Fatal(err)
	}
	if m.Header.Get("Status") != "409" || m.Header.Get("Description") != "Server Shutdown" {
		t.Errorf("a stopping node said %v", m.Header)
	}
}

// A request whose client unsubscribed gets nothing, though it is young: another worker waits.
func TestClientThatLeftGetsNothing(t *testing.T) {
	t.Parallel()
	n := testenv.Start(t)
	nc, c := queue(t, n, 1)
	left := ask(t, nc, c, 1)
	stays := ask(t, nc, c, 2)
	if err := errors.Join(left.Unsubscribe(), nc.Flush()); err != nil {
		t.Fatal(err)
	}
	// Both requests are young; the first would be served first. The end of its subscription travels on
	// another connection than the messages, so the first few may still go to it.
	for {
		if err := nc.Publish("q.x", nil); err != nil {
			t.Fatal(err)
		}
		_, err := stays.NextMsg(100 * time.Millisecond)
		if err == nil {
			return
		}
		if !errors.Is(err, nats.ErrTimeout) {
			t.Fatal(err)
		}
		if info, err := c.Info(bounded(t)); err != nil || info.NumAckPending > 5 {
			t.Fatalf("the client that left got everything: %+v, %v", info, err)
		}
	}
}

func TestRestartKeepsDataAndPorts(t *testing.T) {
	t.Parallel()
	n := testenv.Start(t)
	nc, c := queue(t, n, 1)
	url := n.URL()
	if _, err := nc.RequestWithContext(bounded(t), "q.x", []byte("kept")); err != nil {
		t.Fatal(err)
	}
	if err := n.Start(bounded(t)); !errors.Is(err, testenv.ErrRunning) {
		t.Errorf("second start: %v, want %v", err, testenv.ErrRunning)
	}
	stop(t, n.Stop)
	if _, err := n.Running(); !errors.Is(err, testenv.ErrStopped) || n.URL() != "" {
		t.Errorf("stopped node: %v at %q, want %v", err, n.URL(), testenv.ErrStopped)
	}
	if err := n.Restart(bounded(t)); err != nil {
		t.Fatal(err)
	}
	if n.URL() != url {
		t.Errorf("clients connect to %s, before the restart to %s", n.URL(), url)
	}
	m, err := c.Next(jetstream.FetchMaxWait(soon))
	if err != nil {
		t.Fatal(err)
	}
	if string(m.Data()) != "kept" {
		t.Errorf("got %q after a restart", m.Data())
	}
}

func TestMessagesExpireAfterARestartRightAfterTheFirstStart(t *testing.T) {
	t.Parallel()
	n := testenv.Start(t)
	cfg := jetstream.StreamConfig{Name: "S", MaxAge: 100 * time.Millisecond}
	_, err := testcluster.Connect(t, n.URL()).CreateStream(bounded(t), cfg)
	noError(t, err)
	noError(t, n.Restart(bounded(t)))

	js := testcluster.Connect(t, n.URL())
	_, err = js.Publish(bounded(t), "S", nil)
	noError(t, err)
	poll.For(t, "the message expires", func() bool {
		s, err := js.Stream(bounded(t), "S")
		return err == nil && s.CachedInfo().State.Msgs == 0
	})
}
