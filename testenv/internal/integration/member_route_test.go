package integration

import (
	"errors"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/netcut"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// The routes between the hubs are cut while Raft is up. Replicas follow, and the group can be moved; clients of the
// leader's hub go on, those of others are told at once that nobody serves, and nothing of theirs is stored, acknowledged
// or delivered to nobody. With routes again all go on, and nothing is lost.
func TestRoutesAreCut(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{})
	all := []string{"n1", "n2", "n3"}
	g.bootstrap(all...)
	s := g.createQ(g.client("n1"), 3)
	at := map[string]*traffic{}
	cons := map[string]jetstream.Consumer{}
	for _, id := range all[:2] {
		at[id] = g.rawLoad(s, id, id)
		at[id].awaitAcks(t, 20)
		cons[id] = g.pulls(id)
	}
	for _, id := range all {
		g.must(netcut.Sever(portOf(t, g.Get(id).Config().RouteListen)))
	}
	for _, id := range all {
		running := g.Running(id)
		poll.For(t, id+" has no route", func() string {
			routes, err := running.Routes()
			g.must(err)
			return cmp.Diff(routes, []string(nil))
		})
	}
	apart := func(leader, other string) {
		t.Helper()
		g.leads(leader)
		at[other].replies.awaitNoResponders(t)
		stored := at[other].Acked()
		at[leader].awaitAcks(t, 50)
		if _, err := cons[other].Next(jetstream.FetchMaxWait(soon)); !errors.Is(err, nats.ErrNoResponders) {
			t.Errorf("a pull at %s: %v, want that nobody serves", other, err)
		}
		if m, err := cons[leader].Next(jetstream.FetchMaxWait(soon)); err != nil {
			t.Errorf("a pull at %s: %v", leader, err)
		} else if meta, err := m.Metadata(); err != nil || meta.NumDelivered != 1 || m.DoubleAck(bounded(t)) != nil {
			t.Errorf("delivered %+v, %v; want it for the first time", meta, err)
		}
		if got := at[other].Acked(); got != stored {
			t.Errorf("%d publishes at %s were acknowledged without a route", got-stored, other)
		}
		g.caughtUp(all...)
	}
	apart("n1", "n2")
	apart("n2", "n1")
	for _, id := range all { // a severed listener returns only with a restart
		g.must(g.Get(id).Stop(bounded(t)))
		g.Launch(id)
	}
	g.Ready(all...)
	for _, id := range all[:2] {
		at[id].awaitAcks(t, 20)
	}
	for _, l := range at {
		l.end(t)
	}
}

// pulls returns the consumer C of the stream Q, for a client of a node.
func (g *cluster) pulls(id string) jetstream.Consumer {
	g.t.Helper()
	c, err := g.client(id).CreateOrUpdateConsumer(bounded(g.t), "Q", jetstream.ConsumerConfig{
		Durable: "C", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Hour,
	})
	g.must(err)
	return c
}

func portOf(t *testing.T, addr string) int {
	t.Helper()
	_, text, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return port
}
