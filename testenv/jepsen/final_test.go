package jepsen

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestFinalReadStartsAgainAfterALeaderChange(t *testing.T) {
	t.Parallel()
	changed := jetstream.ErrConsumerLeadershipChanged
	for name, tc := range map[string]struct {
		failures []error
		want     error
	}{
		"one change":         {[]error{changed}, nil},
		"unstable cluster":   {slices.Repeat([]error{changed}, readAttempts), changed},
		"a different reason": {[]error{jetstream.ErrConsumerDeleted}, jetstream.ErrConsumerDeleted},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, err := read(t.Context(), &interruptedStream{failures: tc.failures}, streamLog, reader{Node: &Node{}}, 2)
			if !errors.Is(err, tc.want) {
				t.Fatalf("error %v, want %v", err, tc.want)
			}
			if want := []Entry{{Seq: 1}, {Seq: 2}}; err == nil && !slices.Equal(r.Entries, want) {
				t.Errorf("read %v, want %v", r.Entries, want)
			}
		})
	}
}

// interruptedStream delivers one message per pull. Each pull of its first consumers then ends with one of the failures.
type interruptedStream struct {
	jetstream.JetStream

	failures []error
}

func (s *interruptedStream) CreateConsumer(context.Context, string, jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	c := &interruptedConsumer{}
	if len(s.failures) > 0 {
		c.err, s.failures = s.failures[0], s.failures[1:]
	}
	return c, nil
}

func (*interruptedStream) DeleteConsumer(context.Context, string, string) error { return nil }

type interruptedConsumer struct {
	jetstream.Consumer

	seq uint64
	err error
}

func (*interruptedConsumer) CachedInfo() *jetstream.ConsumerInfo { return &jetstream.ConsumerInfo{} }

func (c *interruptedConsumer) Fetch(int, ...jetstream.FetchOpt) (jetstream.MessageBatch, error) {
	c.seq++
	return interruptedBatch{seq: c.seq, err: c.err}, nil
}

type interruptedBatch struct {
	seq uint64
	err error
}

func (b interruptedBatch) Messages() <-chan jetstream.Msg {
	batch := make(chan jetstream.Msg, 1)
	batch <- emptyMessage{seq: b.seq}
	close(batch)
	return batch
}

func (b interruptedBatch) Error() error { return b.err }

type emptyMessage struct {
	jetstream.Msg

	seq uint64
}

func (emptyMessage) Data() []byte { return nil }

func (m emptyMessage) Metadata() (*jetstream.MsgMetadata, error) {
	return &jetstream.MsgMetadata{Sequence: jetstream.SequencePair{Stream: m.seq}}, nil
}
