package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// worker is a Consume loop with default options. It measures its longest pause while the publishers run.
type worker struct {
	stream  string
	to      *tally
	confirm bool            // waits for the confirmation of each ack
	quit    <-chan struct{} // closed when the publishers stop

	mu      sync.Mutex
	last    time.Time
	longest time.Duration
}

func (w *worker) start(ctx context.Context, js jetstream.JetStream) (jetstream.ConsumeContext, error) {
	setup, cancel := context.WithTimeout(ctx, demoSetup)
	defer cancel()
	consumer, err := js.Consumer(setup, w.stream, workerName)
	if err != nil {
		return nil, fmt.Errorf("consumer of %s: %w", w.stream, err)
	}
	w.last = time.Now()
	return consumer.Consume(func(msg jetstream.Msg) { w.handle(ctx, msg) })
}

// handle counts and acknowledges a message. A message whose ack is lost is redelivered.
func (w *worker) handle(ctx context.Context, msg jetstream.Msg) {
	meta, err := msg.Metadata()
	if err != nil {
		return
	}
	w.notePause()
	w.to.saw(meta.Sequence.Stream, msg.Data())
	if !w.confirm {
		_ = msg.Ack()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ackWait)
	defer cancel()
	if msg.DoubleAck(ctx) == nil {
		w.to.settled(meta.Sequence.Stream)
	}
}

// notePause ends the current pause.
func (w *worker) notePause() {
	select {
	case <-w.quit:
		return
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	w.longest, w.last = max(w.longest, now.Sub(w.last)), now
}

// longestPause is the longest time that any worker went without a message.
func (d *demo) longestPause() (longest time.Duration) {
	for _, w := range d.workers {
		w.mu.Lock()
		longest = max(longest, w.longest)
		w.mu.Unlock()
	}
	return longest
}
