package clients

import (
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
)

// Watermill subscribes through push consumers.
func TestWatermillRetriesARejectedMessage(t *testing.T) {
	t.Parallel()
	url := startCluster(t, 1).url
	js := nats.JetStreamConfig{AutoProvision: true, DurablePrefix: "workers", TrackMsgId: true}
	sub, err := nats.NewSubscriber(nats.SubscriberConfig{URL: url, QueueGroupPrefix: "workers", JetStream: js}, nil)
	check(t, err)
	defer sub.Close()
	messages, err := sub.Subscribe(t.Context(), "orders")
	check(t, err)
	pub, err := nats.NewPublisher(nats.PublisherConfig{URL: url, JetStream: js}, nil)
	check(t, err)
	defer pub.Close()
	check(t, pub.Publish("orders", message.NewMessage("1", []byte("tea")), message.NewMessage("2", []byte("coffee"))))

	receive(t, messages).Nack()
	var got []string
	for range 2 {
		m := receive(t, messages)
		got = append(got, string(m.Payload))
		m.Ack()
	}
	slices.Sort(got)
	if !slices.Equal(got, []string{"coffee", "tea"}) {
		t.Errorf("received %q, want both messages", got)
	}
}
