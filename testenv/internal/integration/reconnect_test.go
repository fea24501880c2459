package integration

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// awaitValue returns the next value of a channel, or fails the test.
func awaitValue[T any](t *testing.T, what string, ch <-chan T) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-bounded(t).Done():
		t.Fatalf("did not happen: %s", what)
		panic("unreachable")
	}
}

func TestPublishesBufferedDuringARestartAreStored(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			t.Parallel()
			const count = 20
			c := testcluster.Start(t, size, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Groups = 1 }})
			n := c.Nodes[size-1]
			queue(t, n, size)

			down := make(chan struct{}, 100)
			nc, err := nats.Connect(n.URL(), // it reconnects the moment the port opens
				nats.IgnoreDiscoveredServers(), nats.MaxReconnects(-1), nats.ReconnectWait(time.Millisecond),
				nats.ReconnectJitter(0, 0), nats.DisconnectErrHandler(func(*nats.Conn, error) { down <- struct{}{} }))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(nc.Close)
			replies := make(chan *nats.Msg, count)
			if _, err := nc.ChanSubscribe("replies", replies); err != nil {
				t.Fatal(err)
			}
			stop(t, n.Stop)
			awaitValue(t, "the client notices the stop", down)
			for range count {
				if err := nc.PublishRequest("q.a", "replies", []byte("hello")); err != nil {
					t.Fatal(err)
				}
			}
			if err := n.Start(bounded(t)); err != nil {
				t.Fatal(err)
			}
			for range count {
				m := awaitValue(t, "a reply to every publish", replies)
				var ack jetstream.PubAck
				if err := json.Unmarshal(m.Data, &ack); err != nil || ack.Sequence == 0 {
					t.Fatalf("reply %q %v", m.Data, m.Header)
				}
			}
		})
	}
}

func TestClientsAreToldOfAStopAndMove(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Groups = 1 }})
	first := c.Nodes[0].URL()
	told, moved := make(chan string, 10), make(chan string, 10)
	nc, err := nats.Connect(first,
		nats.LameDuckModeHandler(func(*nats.Conn) { told <- "" }),
		nats.ReconnectHandler(func(nc *nats.Conn) { moved <- nc.ConnectedUrl() }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	stop(t, c.Nodes[0].Stop)
	awaitValue(t, "the notice of lame duck mode", told)
	if url := awaitValue(t, "a reconnect", moved); url == first {
		t.Errorf("reconnected to the stopped node %s", url)
	}
}

func TestClientsOfASingleNodeAreToldOfAStop(t *testing.T) {
	t.Parallel()
	n := testenv.Start(t)
	told := make(chan string, 10)
	nc, err := nats.Connect(n.URL(), nats.LameDuckModeHandler(func(*nats.Conn) { told <- "" }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	stop(t, n.Stop)
	awaitValue(t, "the notice of lame duck mode", told)
}
