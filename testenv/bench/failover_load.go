package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// steadyEvery makes 500 publishes a second over all nodes.
	steadyEvery = 2 * time.Millisecond
	// steadyTimeout is nats.go's default for a publish.
	steadyTimeout = 5 * time.Second
)

// A steadyLoad publishes at a fixed rate without waiting for earlier replies, as the request handlers of a service do.
// It does not retry beyond nats.go's defaults.
type steadyLoad struct {
	publishers []*steadyPublisher
	stopPacing func()
	wg         sync.WaitGroup

	mu       sync.Mutex
	failures map[string]int // by error; complete after stop
}

// A steadyPublisher is connected to one node only.
type steadyPublisher struct {
	js    jetstream.JetStream
	acked progress
}

func startSteadyLoad(ctx context.Context, members []member) (*steadyLoad, error) {
	pacing, stop := context.WithCancel(ctx)
	l := &steadyLoad{stopPacing: stop, failures: map[string]int{}}
	for _, m := range members {
		nc, err := nats.Connect(m.url, nats.IgnoreDiscoveredServers())
		if err != nil {
			l.stop()
			return nil, err
		}
		js, _ := jetstream.New(nc) // only options can fail
		l.publishers = append(l.publishers, &steadyPublisher{js: js})
	}
	l.wg.Go(func() {
		tick := time.NewTicker(steadyEvery)
		defer tick.Stop()
		began, payload := time.Now(), make([]byte, payloadSize)
		for sent := 0; pacing.Err() == nil; <-tick.C {
			for due := int(time.Since(began) / steadyEvery); sent < due; sent++ { // a busy machine drops ticks
				p := l.publishers[sent%len(l.publishers)]
				l.wg.Go(func() { l.publish(ctx, p, payload) })
			}
		}
	})
	return l, nil
}

func (l *steadyLoad) publish(ctx context.Context, p *steadyPublisher, payload []byte) {
	ctx, cancel := context.WithTimeout(ctx, steadyTimeout)
	defer cancel()
	if _, err := p.js.Publish(ctx, failoverPullSubject, payload); err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.failures[err.Error()]++
		return
	}
	p.acked.note()
}

// waitCalm waits until every publisher has had a PubAck 2 s from now or later. A stall can cause an election after its end.
func (l *steadyLoad) waitCalm(ctx context.Context) error {
	after := time.Now().Add(2 * time.Second)
	return process.Until(ctx, func() error {
		for i, p := range l.publishers {
			if !p.acked.reached(after) {
				return fmt.Errorf("the publisher on node %d has not resumed", i+1)
			}
		}
		return nil
	})
}

func (l *steadyLoad) longestPause(since time.Time) (longest time.Duration) {
	for _, p := range l.publishers {
		pause, _ := p.acked.longestPause(since)
		longest = max(longest, pause)
	}
	return longest
}

// stop waits for the publishes in flight. It may be called twice.
func (l *steadyLoad) stop() {
	l.stopPacing()
	l.wg.Wait()
	for _, p := range l.publishers {
		p.js.Conn().Close()
	}
}
