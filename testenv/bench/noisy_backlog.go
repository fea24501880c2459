package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	backlogStream  = "BIG"
	backlogPayload = 256
	// fewSubjects is how many values the second token takes in a stream with few subjects.
	fewSubjects = 10
	// rareMessages is how many messages at the end of the stream match rareFilter.
	rareMessages = 5
	minBacklog   = 1000

	evenFilter = "big.*.even"
	oddFilter  = "big.*.odd"
	rareFilter = "big.*.rare"
)

// A layout says how a stream's messages are spread over subjects.
type layout string

func (s layout) title() string {
	if s == "few" {
		return "Few subjects"
	}
	return "One subject per message"
}

// A backlog is the large stream, with the client that operates on it.
type backlog struct {
	launcher    *launcher
	saved       *savedRuns
	dir         string
	kind        kind
	shape       layout
	nodes, size int

	system *system
	js     jetstream.JetStream
	stream jetstream.Stream // nil until it is filled
	config jetstream.StreamConfig
}

func (b *backlog) connect() error {
	nc, err := nats.Connect(b.system.urls)
	if err != nil {
		return err
	}
	b.stream = nil
	b.js, err = jetstream.New(nc)
	if err != nil {
		nc.Close()
	}
	return err
}

// subject returns the subject of the message with a sequence.
func (b *backlog) subject(seq int) string {
	id, class := seq, "odd"
	if b.shape == "few" {
		id %= fewSubjects
	}
	if seq > b.size-rareMessages {
		class = "rare"
	} else if seq%2 == 0 {
		class = "even"
	}
	return fmt.Sprintf("big.%d.%s", id, class)
}

// fill creates the stream again, with one consumer and all messages, and lets it come to rest.
func (b *backlog) fill(ctx context.Context, retention jetstream.RetentionPolicy) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*operationTimeout)
	defer cancel()
	if err := b.js.DeleteStream(ctx, backlogStream); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	b.config = jetstream.StreamConfig{
		Name: backlogStream, Subjects: []string{"big.>"}, Replicas: b.nodes, Retention: retention,
	}
	b.stream, err = b.js.CreateStream(ctx, b.config)
	if err != nil {
		return err
	}
	if _, err := b.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker"}); err != nil {
		return err
	}
	const window = 2000
	payload := make([]byte, backlogPayload)
	acks := make([]jetstream.PubAckFuture, window)
	for seq := 1; seq <= b.size+window; seq++ {
		if earlier := acks[seq%window]; earlier != nil {
			select {
			case <-earlier.Ok():
			case err := <-earlier.Err():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if seq <= b.size {
			acks[seq%window], err = b.js.PublishAsync(b.subject(seq), payload)
			if err != nil {
				return err
			}
		}
	}
	select {
	case <-time.After(min(time.Duration(b.size)*10*time.Microsecond, 5*time.Second)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
