package upgrade

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// loadPrefix begins the names of the clients' streams.
const loadPrefix = "LOAD_"

// A client is a publisher and a worker that stay connected to one node and have a stream of their own.
type client struct {
	name           string // of the stream
	js             jetstream.JetStream
	stopPublishing func()
	acked, worked  sequences
	copies         []string // streams that copy the client's
}

// sequences records the stream sequence of each message id.
type sequences struct {
	mu   sync.Mutex
	byID map[string]uint64
}

func (s *sequences) add(id string, seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = map[string]uint64{}
	}
	s.byID[id] = seq
}

func (s *sequences) clone() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byID)
}

// contains reports a message of want that is missing or has another sequence.
func (s *sequences) contains(want map[string]uint64) error {
	got := s.clone()
	for id, seq := range want {
		if got[id] != seq {
			return fmt.Errorf("%s was acknowledged with sequence %d and received with %d (0: never); %d of %d received",
				id, seq, got[id], len(got), len(want))
		}
	}
	return nil
}

func startClient(t *testing.T, n *process.Node) *client {
	c := &client{name: loadPrefix + n.ID, js: connect(t, n.Client, nats.IgnoreDiscoveredServers())}
	poll.For(t, c.name+", creating the stream", func(ctx context.Context) error {
		_, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: c.name, Duplicates: time.Hour})
		return err
	})
	t.Cleanup(c.consume(t, c.name, "worker", &c.worked))

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.publish(ctx) })
	c.stopPublishing = func() { cancel(); wg.Wait() }
	t.Cleanup(c.stopPublishing)
	return c
}

// publish sends 100 messages a second, each until it is acknowledged.
func (c *client) publish(ctx context.Context) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for i := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		id := fmt.Sprint(c.name, "-", i)
		if ack, err := c.js.Publish(ctx, c.name, []byte(id), jetstream.WithMsgID(id)); err == nil {
			c.acked.add(id, ack.Sequence)
			i++
		}
	}
}

// consume creates a consumer of a whole stream and runs Consume with the default options.
func (c *client) consume(t *testing.T, stream, durable string, into *sequences) (stop func()) {
	t.Helper()
	var consumer jetstream.Consumer
	poll.For(t, c.name+", creating a consumer", func(ctx context.Context) (err error) {
		consumer, err = c.js.CreateConsumer(ctx, stream, jetstream.ConsumerConfig{Durable: durable})
		return err
	})
	running, err := consumer.Consume(func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil {
			into.add(string(m.Data()), meta.Sequence.Stream)
		}
		_ = m.Ack() // a lost ack leads to a redelivery
	})
	must(t, err)
	return running.Stop
}

// checkService checks that the node acknowledges publishes, delivers all acknowledged messages and takes acks.
// It reads with a new consumer, because a leader of the first release leaves running workers idle for 30 s.
func (c *client) checkService(t *testing.T) {
	t.Helper()
	target := len(c.acked.clone()) + 20
	poll.For(t, c.name+", publishing", func() error {
		if n := len(c.acked.clone()); n < target {
			return fmt.Errorf("%d messages acknowledged, want %d", n, target)
		}
		return nil
	})
	want := c.acked.clone()
	durable := fmt.Sprint("reader-", len(want))
	var read sequences
	stop := c.consume(t, c.name, durable, &read)
	defer stop()
	poll.For(t, c.name+", reading the stream", func() error { return read.contains(want) })
	c.checkAckFloor(t, durable, len(want))
	c.awaitCopies(t)
}

// checkWorker checks that the worker, which ran through the whole upgrade, processed every acknowledged message.
func (c *client) checkWorker(t *testing.T) {
	t.Helper()
	want := c.acked.clone()
	poll.For(t, c.name+", waiting for the worker", func() error { return c.worked.contains(want) })
	c.checkAckFloor(t, "worker", len(want))
	t.Logf("%s: %d messages acknowledged and processed", c.name, len(want))
}

// checkDuplicates publishes the acknowledged IDs again. They were stored in the formats of both releases.
func (c *client) checkDuplicates(t *testing.T) {
	t.Helper()
	for id, seq := range c.acked.clone() {
		var ack *jetstream.PubAck
		poll.For(t, c.name+", publishing again", func(ctx context.Context) (err error) {
			ack, err = c.js.Publish(ctx, c.name, []byte(id), jetstream.WithMsgID(id))
			return err
		})
		if !ack.Duplicate || ack.Sequence != seq {
			t.Fatalf("publishing %s again: %+v, want a duplicate of sequence %d", id, ack, seq)
		}
	}
}

func (c *client) checkAckFloor(t *testing.T, durable string, want int) {
	t.Helper()
	poll.For(t, c.name+", waiting for acks", func(ctx context.Context) error {
		consumer, err := c.js.Consumer(ctx, c.name, durable)
		if err != nil {
			return err
		}
		if floor := consumer.CachedInfo().AckFloor.Stream; floor < uint64(want) {
			return fmt.Errorf("the ack floor of %s is %d, want %d", durable, floor, want)
		}
		return nil
	})
}
