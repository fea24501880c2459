package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nuid"
)

const (
	// publishEvery is the pace of one publisher, and with that the resolution of a pause.
	publishEvery = 10 * time.Millisecond
	// publishTimeout is how long a publisher waits for a PubAck before it sends the message again. nats.go's
	// default of 5 s would hide how soon a new leader serves.
	publishTimeout = time.Second
	payloadSize    = 128
)

// progress records when a client got a PubAck or a message.
type progress struct {
	mu    sync.Mutex
	times []time.Time
}

func (p *progress) note() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.times = append(p.times, time.Now())
}

// reached reports whether there was progress after t.
func (p *progress) reached(t time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.times) > 0 && p.times[len(p.times)-1].After(t)
}

// longestPause returns the longest gap that ended after since, and when it ended.
func (p *progress) longestPause(since time.Time) (pause time.Duration, end time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := len(p.times) - 1; i > 0 && p.times[i].After(since); i-- {
		if gap := p.times[i].Sub(p.times[i-1]); gap > pause {
			pause, end = gap, p.times[i]
		}
	}
	return pause, end
}

// clients are the publisher and the two workers of one node, each with its own connection to that node only.
type clients struct {
	published, received, pushed progress

	cleanup []func()
	wg      sync.WaitGroup
}

// startClients starts them. ctx bounds the start only.
func startClients(ctx context.Context, url string) (*clients, error) {
	c := &clients{}
	if err := errors.Join(c.startWorker(ctx, url), c.startPushWorker(ctx, url), c.startPublisher(ctx, url)); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *clients) dial(url string) (jetstream.JetStream, error) {
	nc, err := nats.Connect(url, nats.IgnoreDiscoveredServers())
	if err != nil {
		return nil, err
	}
	c.cleanup = append(c.cleanup, nc.Close)
	return jetstream.New(nc)
}

func (c *clients) startWorker(ctx context.Context, url string) error {
	js, err := c.dial(url)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	consumer, err := js.Consumer(ctx, failoverStream, failoverConsumer)
	if err != nil {
		return err
	}
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		c.received.note()
		_ = m.Ack() // a lost ack means a redelivery
	})
	if err == nil {
		c.cleanup = append(c.cleanup, consuming.Stop)
	}
	return err
}

// startPushWorker joins the deliver group. It subscribes directly, which is all that a client library does for a
// consumer without flow control.
func (c *clients) startPushWorker(ctx context.Context, url string) error {
	js, err := c.dial(url)
	if err != nil {
		return err
	}
	_, err = js.Conn().QueueSubscribe(failoverDeliver, failoverPush, func(m *nats.Msg) {
		c.pushed.note()
		_ = m.Ack() // a lost ack means a redelivery
	})
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	return errors.Join(err, js.Conn().FlushWithContext(ctx))
}

func (c *clients) startPublisher(ctx context.Context, url string) error {
	js, err := c.dial(url)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c.cleanup = append(c.cleanup, cancel)
	c.wg.Go(func() {
		tick := time.NewTicker(publishEvery)
		defer tick.Stop()
		id, payload := nuid.Next(), make([]byte, payloadSize)
		for sent := 0; ctx.Err() == nil; <-tick.C {
			attempt, cancel := context.WithTimeout(ctx, publishTimeout)
			subject := [...]string{failoverPullSubject, failoverPushSubject}[sent%2]
			_, err := js.Publish(attempt, subject, payload, jetstream.WithMsgID(id))
			cancel()
			if err == nil {
				c.published.note()
				id = nuid.Next()
				sent++
			}
		}
	})
	return nil
}

// close ends the clients; it does nothing for nil.
func (c *clients) close() {
	if c == nil {
		return
	}
	for _, f := range c.cleanup {
		f()
	}
	c.wg.Wait()
}
