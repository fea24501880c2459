package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nuid"
)

const pushStream = "PUSH"

// pushAcked measures a durable consumer with default settings.
func (s *kvSystem) pushAcked(ctx context.Context) (throughput, error) {
	return s.push(ctx, &jetstream.ConsumerConfig{Durable: nuid.Next(), AckPolicy: jetstream.AckExplicitPolicy})
}

// pushFlowing measures the kind of consumer that clients create for ordered delivery.
func (s *kvSystem) pushFlowing(ctx context.Context) (throughput, error) {
	return s.push(ctx, &jetstream.ConsumerConfig{
		Name: nuid.Next(), AckPolicy: jetstream.AckNonePolicy, FlowControl: true, IdleHeartbeat: 5 * time.Second,
		MaxDeliver: 1, Replicas: 1, MemoryStorage: true,
	})
}

// fillPush creates the stream that the push consumers read, once.
func (s *kvSystem) fillPush(ctx context.Context) error {
	if s.pushFilled {
		return nil
	}
	s.pushFilled = true
	if _, err := s.nodes[0].CreateStream(ctx, jetstream.StreamConfig{Name: pushStream, Replicas: s.c.Nodes}); err != nil {
		return err
	}
	err := s.fill(ctx, s.c.Keys, func(int) *nats.Msg { return &nats.Msg{Subject: pushStream, Data: s.payload} })
	return errors.Join(err, rest(ctx, s.system.pids))
}

// push has a new consumer deliver the stream to a subscriber on the consumer's leader, for the configured duration or
// until the stream ends. Messages must arrive in order.
func (s *kvSystem) push(ctx context.Context, cfg *jetstream.ConsumerConfig) (throughput, error) {
	if err := s.fillPush(ctx); err != nil {
		return throughput{}, err
	}
	cfg.DeliverSubject = nats.NewInbox()
	c, err := s.nodes[0].CreatePushConsumer(ctx, pushStream, *cfg)
	if err != nil {
		return throughput{}, err
	}
	info := c.CachedInfo()
	if c, err = s.nodes[s.leader(info.Cluster)].PushConsumer(ctx, pushStream, info.Name); err != nil {
		return throughput{}, err
	}
	t, err := s.metered(func() (int64, error) { return s.receive(ctx, c) })
	return t, errors.Join(err, s.nodes[0].DeleteConsumer(ctx, pushStream, info.Name))
}

func (s *kvSystem) receive(ctx context.Context, c jetstream.PushConsumer) (int64, error) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var received atomic.Int64
	acks := c.CachedInfo().Config.AckPolicy != jetstream.AckNonePolicy
	consuming, err := c.Consume(func(m jetstream.Msg) {
		n := received.Add(1)
		if meta, err := m.Metadata(); err != nil || meta.Sequence.Stream != uint64(n) {
			end(fmt.Errorf("delivery %d is %s", n, m.Reply()))
		}
		if acks {
			_ = m.Ack() // a lost ack stalls the consumer
		}
		if n == int64(s.c.Keys) {
			end(nil)
		}
	})
	if err != nil {
		return 0, err
	}
	defer consuming.Stop()
	select {
	case <-ctx.Done():
	case <-time.After(s.c.Duration):
	}
	if err := context.Cause(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return 0, err
	}
	return received.Load(), nil
}
