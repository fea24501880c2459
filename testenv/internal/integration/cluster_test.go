package integration

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// A cluster with a fixed membership: its hubs find each other, whoever is asked answers, and it goes on
// without the node that led.
func TestClusterOfThree(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{Failover: true})
	nc, consumer := queue(t, c.Nodes[1], 3)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	publish := func(text string) {
		t.Helper()
		testcluster.Publish(t, js, "q.x", text)
	}
	publish("1")
	info, err := consumer.Info(bounded(t))
	if err != nil {
		t.Fatal(err)
	}
	leader := c.Get(info.Cluster.Leader)
	if leader == c.Nodes[1] {
		leader = c.Nodes[0] // the client stays connected; the group has one replica less all the same
	}
	stop(t, leader.Kill)
	publish("2")
	if err := leader.Restart(bounded(t)); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitReady(bounded(t)); err != nil {
		t.Fatal(err)
	}
	publish("3")
	got := []string{}
	for range 3 {
		m, err := consumer.Next(jetstream.FetchMaxWait(soon))
		if err != nil {
			t.Fatal(err)
		}
		poll.For(t, "the ack is confirmed", m.DoubleAck)
		got = append(got, string(m.Data()))
	}
	if !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("consumed %q", got)
	}
	if _, err := c.Node("n9"); err == nil {
		t.Error("there is no n9")
	}
}

// attempt bounds one publish: longer than a leader takes to say that it does not know.
const attempt = plan.DefaultTimeout + time.Second
