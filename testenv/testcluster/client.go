package testcluster

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// codeUnavailable is the API error for a group without a leader, and for a request whose outcome is unknown.
const codeUnavailable = 10008

// Connect returns a client whose connection ends with the test.
func Connect(tb testing.TB, url string, options ...nats.Option) jetstream.JetStream {
	tb.Helper()
	nc, err := nats.Connect(url, append(options, nats.Timeout(stepLimit))...) // a restarted node holds clients back
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		tb.Fatal(err)
	}
	return js
}

// Retry repeats an idempotent request while it gets no reply, or one that a leader change explains. Any other error of the
// API fails the test.
func Retry(tb testing.TB, request func(context.Context) error) {
	tb.Helper()
	poll.For(tb, "a reply", func(ctx context.Context) error {
		tb.Helper()
		err := request(ctx)
		if api, ok := errors.AsType[*jetstream.APIError](err); ok && api.ErrorCode != codeUnavailable {
			tb.Fatal(err)
		}
		return err
	})
}

// Publish stores a message exactly once and returns its sequence. It gives the message an ID, and retries like [Retry].
func Publish(tb testing.TB, js jetstream.JetStream, subject, text string) (sequence uint64) {
	tb.Helper()
	id := jetstream.WithMsgID(rand.Text())
	Retry(tb, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // the ID makes an early retry harmless
		defer cancel()
		ack, err := js.Publish(ctx, subject, []byte(text), id)
		if err == nil {
			sequence = ack.Sequence
		}
		return err
	})
	return sequence
}
