package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

// durable is the name of the consumer that a run creates and deletes.
const durable = "JSBENCH"

// pollEvery is the interval at which the end of a run is polled. The clock stops with the last message, not with the poll.
const pollEvery = time.Millisecond

// infoEvery is how often the server is asked whether it has processed every ack.
const infoEvery = 20 * time.Millisecond

// createConsumer creates the consumer, and replaces an existing one.
func (b *bench) createConsumer(ctx context.Context) (jetstream.Consumer, error) {
	err := b.stream.DeleteConsumer(ctx, durable)
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return nil, fmt.Errorf("delete consumer: %w", err)
	}
	cons, err := createWithRetry(ctx, b.stream.CreateConsumer, jetstream.ConsumerConfig{
		Durable: durable, AckPolicy: jetstream.AckExplicitPolicy,
		MaxAckPending: b.c.MaxPending, AckWait: b.c.AckWait,
	})
	if err != nil {
		return nil, fmt.Errorf("create consumer: %w", err)
	}
	return cons, b.awaitPulls(ctx)
}

// awaitPulls waits until pulls reach the consumer. In a JetStream cluster the reply to its creation can arrive before its
// subscription does, and a client whose first pull finds no responder waits for 30 s.
func (b *bench) awaitPulls(ctx context.Context) error {
	subject := "$JS.API.CONSUMER.MSG.NEXT." + b.c.Stream + "." + durable
	return b.pollUntil(ctx, func() (string, error) {
		one, cancel := context.WithTimeout(ctx, adminTimeout)
		defer cancel()
		_, err := b.conns[0].RequestWithContext(one, subject, []byte("{")) // rejected, so it takes no message
		switch {
		case errors.Is(err, nats.ErrNoResponders):
			return "no server takes pulls for the consumer", nil
		case err != nil:
			return "", fmt.Errorf("first pull: %w", err)
		}
		return "", nil
	})
}

// consumeAll receives every message that was acknowledged before published is closed. It returns the time at which the last
// of them arrived, since the run began.
func (b *bench) consumeAll(ctx context.Context, published <-chan struct{}) (time.Duration, error) {
	stopping, stop := context.WithCancel(ctx)
	defer stop()
	g, working := errgroup.WithContext(stopping)
	for range b.c.Consumers {
		g.Go(func() error {
			if b.c.Mode == modeFetch {
				return b.fetchLoop(working)
			}
			return b.consumeLoop(working)
		})
	}
	g.Go(func() error {
		defer stop()
		return b.awaitReceived(working, published)
	})
	err := g.Wait()
	last := time.Duration(b.t.progress.Load())
	return last, err
}

// awaitReceived returns when no message is missing, or with an error when progress stalls.
func (b *bench) awaitReceived(ctx context.Context, published <-chan struct{}) error {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		if b.t.idleTime() > b.c.Stall {
			return fmt.Errorf("%w: %d of %d acknowledged messages were not delivered for %v",
				errStalled, b.t.acked.missingIn(b.t.received), b.t.acked.len(), b.c.Stall)
		}
		select {
		case <-published:
		default:
			continue
		}
		if b.t.received.len() >= b.t.acked.len() && b.t.acked.missingIn(b.t.received) == 0 {
			return nil
		}
	}
}

// consumeLoop is one client that consumes by callback until ctx ends.
func (b *bench) consumeLoop(ctx context.Context) error {
	nc, js, err := b.connectServers(ctx)
	if err != nil {
		return err
	}
	defer nc.Close()
	cons, err := js.Consumer(ctx, b.c.Stream, durable)
	if err != nil {
		return fmt.Errorf("consumer: %w", err)
	}
	failed := make(chan error, 1)
	acks := &shuffler{t: b.t}
	handle := func(m jetstream.Msg) { b.countAndAck(ctx, m) }
	if b.c.Stuck {
		handle = func(m jetstream.Msg) {
			acks.add(m) // first: the last count ends the run
			b.countDelivery(m)
		}
	}
	cc, err := cons.Consume(handle,
		jetstream.PullMaxMessages(b.c.Batch),
		jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) {
			if errors.Is(err, jetstream.ErrConsumerDeleted) {
				select {
				case failed <- err:
				default:
				}
			}
		}))
	if err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	cc.Stop()
	<-cc.Closed()
	if err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	acks.ackRest()
	return nc.Flush() // acks in transit
}

// fetchLoop is one client that fetches batch after batch until ctx ends.
func (b *bench) fetchLoop(ctx context.Context) error {
	nc, js, err := b.connectServers(ctx)
	if err != nil {
		return err
	}
	defer nc.Close()
	cons, err := js.Consumer(ctx, b.c.Stream, durable)
	if err != nil {
		return fmt.Errorf("consumer: %w", err)
	}
	for ctx.Err() == nil {
		began := time.Now()
		batch, err := cons.Fetch(b.c.Batch, jetstream.FetchMaxWait(fetchWait))
		if err != nil {
			return fmt.Errorf("fetch: %w", err)
		}
		got := 0
		for m := range batch.Messages() {
			b.countAndAck(ctx, m)
			got++
		}
		if err := batch.Error(); err != nil && ctx.Err() == nil {
			b.t.recordFailure(fmt.Errorf("fetch: %w", err))
		}
		if got == b.c.Batch {
			b.t.recordLatencies(time.Since(began))
		}
	}
	return nc.Flush()
}

// fetchWait is how long a Fetch that finds less than its batch waits for more. It bounds how long a run
// takes to end, so it is short.
const fetchWait = 500 * time.Millisecond

// countDelivery counts a delivery, unless it is a message of another run.
func (b *bench) countDelivery(m jetstream.Msg) {
	t := b.t
	s, ok := readStamp(m.Data())
	ours := ok && s.run == t.run
	isNew := ours && t.received.add(s.number)
	if isNew {
		t.recordProgress()
		if b.c.Mode == modeWorkq {
			t.recordLatencies(t.elapsed() - time.Duration(s.at))
		}
	} else if ours {
		t.repeats.Add(1)
	}
}

// countAndAck counts a delivery and acknowledges it.
func (b *bench) countAndAck(ctx context.Context, m jetstream.Msg) {
	t := b.t
	b.countDelivery(m)
	began := time.Now()
	var err error
	if b.c.DoubleAck {
		// The context of the run ends when the last message has arrived, but its ack must still be confirmed.
		one, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.c.Timeout)
		err = m.DoubleAck(one)
		cancel()
	} else {
		err = m.Ack()
	}
	switch {
	case err != nil:
		t.recordFailure(fmt.Errorf("ack: %w", err))
	case b.c.DoubleAck && b.c.Mode == modeConsume:
		t.recordLatencies(time.Since(began))
	}
}

// awaitDrained returns when the server has processed every ack.
func (b *bench) awaitDrained(ctx context.Context, cons jetstream.Consumer) error {
	return b.pollUntil(ctx, func() (string, error) {
		info, err := cons.Info(ctx)
		if err != nil {
			return "", fmt.Errorf("consumer info: %w", err)
		}
		if info.NumPending == 0 && info.NumAckPending == 0 {
			return "", nil
		}
		return fmt.Sprintf("the consumer has %d messages pending and waits for %d acks",
			info.NumPending, info.NumAckPending), nil
	})
}

// pollUntil polls every infoEvery until look reports no problem. After --stall it fails with the last problem.
func (b *bench) pollUntil(ctx context.Context, look func() (string, error)) error {
	deadline := time.Now().Add(b.c.Stall)
	tick := time.NewTicker(infoEvery)
	defer tick.Stop()
	for {
		complaint, err := look()
		if err != nil || complaint == "" {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("after %v: %s", b.c.Stall, complaint)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}
