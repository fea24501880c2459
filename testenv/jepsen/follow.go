package jepsen

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

// followTimeout is how long a subscription may take to have everything, after all is well again: the client finds out
// by two heartbeats, of 15 s each, that its pull is gone, and makes another one, or another consumer.
const followTimeout = 90 * time.Second

// follower is a subscription that is made once, as programs do, and left alone with whatever comes: the stock client's
// Consume, with its own settings. In the end it must have had every message, without anybody starting it again.
type follower struct {
	name string // for people
	sub  jetstream.ConsumeContext

	mu   sync.Mutex
	seen []bool // by sequence
	had  uint64 // how many of them
	said string // the last error that the client told of
}

// Kinds of consumers that a follower uses.
const (
	followOrdered = "ordered"
	followDurable = "durable"
	followPush    = "durable push"
)

// follow subscribes to the log through one node. The messages of the durable consumers are acked.
func (l *load) follow(ctx context.Context, js jetstream.JetStream, n *Node, kind string) error {
	f := &follower{name: "the " + kind + " consumer of " + n.Slot}
	handle := func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil {
			f.saw(meta.Sequence.Stream)
		}
		if kind != followOrdered {
			_ = m.Ack() // one that is lost is sent again
		}
	}
	onError := jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) { f.failed(err) })
	cfg := jetstream.ConsumerConfig{Durable: "FOLLOW-" + n.Slot, AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait}
	var pull jetstream.Consumer
	var push jetstream.PushConsumer
	var err error
	switch kind {
	case followOrdered:
		pull, err = js.OrderedConsumer(ctx, streamLog, jetstream.OrderedConsumerConfig{})
	case followDurable:
		pull, err = js.CreateConsumer(ctx, streamLog, cfg)
	default:
		cfg.DeliverSubject = "follow." + n.Slot
		push, err = js.CreatePushConsumer(ctx, streamLog, cfg)
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", f.name, err)
	}
	if kind == followPush {
		f.sub, err = push.Consume(handle, onError)
	} else {
		f.sub, err = pull.Consume(handle, onError)
	}
	if err != nil {
		return fmt.Errorf("subscribe to %s: %w", f.name, err)
	}
	l.followers = append(l.followers, f)
	return nil
}

func (f *follower) saw(seq uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for uint64(len(f.seen)) <= seq {
		f.seen = append(f.seen, false)
	}
	if !f.seen[seq] {
		f.seen[seq] = true
		f.had++
	}
}

func (f *follower) failed(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.said = err.Error()
}

// lacks says what of a stream of so many messages the subscription has not had.
func (f *follower) lacks(messages uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.had >= messages {
		return nil
	}
	first := uint64(1)
	for first < uint64(len(f.seen)) && f.seen[first] {
		first++
	}
	return fmt.Errorf("%s has had %d messages of %d, and not %d; the client's last error: %q",
		f.name, f.had, messages, first, f.said)
}

// followed waits until every subscription has had everything, and says which has not. Nobody writes any more.
func (l *load) followed(ctx context.Context, c *Cluster) []string {
	var stored uint64
	err := process.Until(ctx, func() error {
		nc, err := connectAny(c, "followed")
		if err != nil {
			return err
		}
		defer nc.Close()
		js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(callTimeout))
		if err != nil {
			return err
		}
		s, err := js.Stream(ctx, streamLog)
		if err == nil {
			stored = s.CachedInfo().State.Msgs
		}
		return err
	})
	var out []string
	for _, f := range l.followers {
		if err != nil {
			out = append(out, fmt.Sprintf("%s: how much there is: %v", f.name, err))
			continue
		}
		if err := process.Until(ctx, func() error { return f.lacks(stored) }); err != nil {
			out = append(out, err.Error())
		}
	}
	return out
}
