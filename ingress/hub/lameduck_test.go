package hub

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestDrainDeliversRepliesOnTheirWayAndEndsWithTheLastClient(t *testing.T) {
	t.Parallel()
	a := routed(t, "a", Config{LameDuck: 2 * time.Hour, LameDuckGrace: time.Hour})
	b := routed(t, "b", Config{})
	setPeers(t, a, b)
	waitUp(t, a, b)
	told := make(chan struct{}, 1)
	client := connect(t, a.ClientURL(), nats.LameDuckModeHandler(func(*nats.Conn) { told <- struct{}{} }))
	responder := connect(t, b.ClientURL())
	replies, err := client.SubscribeSync("reply")
	if err != nil {
		t.Fatal(err)
	}
	hear(t, client, responder) // the subscription above has crossed the route too

	drained := make(chan error, 1)
	go func() { drained <- a.Drain(t.Context()) }()
	poll.Within(t, testTimeout, "the client is told", func() bool { return len(told) > 0 })
	if err := responder.Publish("reply", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := replies.NextMsg(testTimeout); err != nil {
		t.Errorf("the reply from another node: %v", err)
	}
	client.Close()
	poll.Within(t, testTimeout, "Drain returns", func() bool { return len(drained) > 0 })
	if err := <-drained; err != nil {
		t.Error(err)
	}
}
