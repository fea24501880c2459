package main

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const ephemeralRounds = 8

// backlog fills a work queue and measures memory and disk use, then the same on JetStream.
func (t *scaleTrial) backlog(ctx context.Context) error {
	ours, err := t.queueUp(ctx, holdfast, t.c.Settle)
	if err != nil || !t.c.JetStream {
		return err
	}
	// JetStream writes the same files with either sync_interval, and does not rewrite them in the background.
	theirs, err := t.queueUp(ctx, streamDefault, t.c.Settle/4)
	if err == nil {
		t.record(reading{title: "settled disk, Holdfast / JetStream", value: ours / theirs})
	}
	return err
}

// queueUp returns the disk use of a system that has been idle for settle.
func (t *scaleTrial) queueUp(ctx context.Context, k kind, settle time.Duration) (disk float64, err error) {
	err = t.on(ctx, k, func(c *scaleCluster) error {
		if err := c.createQueue(ctx, scaleStream); err != nil {
			return err
		}
		if _, err := c.js.CreateConsumer(ctx, scaleStream, jetstream.ConsumerConfig{Durable: scaleConsumer}); err != nil {
			return err
		}
		res, err := c.load(ctx, "pub-async", t.size, 128)
		if err != nil {
			return err
		}
		t.record(reading{title: k.title() + ": publishes per second", value: res.Rate})
		disk, err = c.diskAt(ctx, time.Now().Add(settle))
		if err != nil {
			return err
		}
		t.record(reading{title: fmt.Sprintf("%s: disk after %g s, MB", k.title(), settle.Seconds()), value: disk})
		if err := t.recordRSS(c, currentRSS, reading{title: k.title() + ": RSS then, MB"}); err != nil {
			return err
		}
		return t.recordRSS(c, peakRSS, reading{title: k.title() + ": peak RSS, MB"})
	})
	return disk, err
}

// drained passes messages through a work queue, and watches the disk use of the empty queue.
func (t *scaleTrial) drained(ctx context.Context) error {
	return t.on(ctx, holdfast, func(c *scaleCluster) error {
		if err := c.createQueue(ctx, scaleStream); err != nil {
			return err
		}
		const payload = 1024
		if _, err := c.load(ctx, "workq", t.size*megabyte/payload, payload); err != nil {
			return err
		}
		emptied := time.Now()
		for _, after := range []time.Duration{0, t.c.Settle / 4, t.c.Settle / 2, t.c.Settle} {
			disk, err := c.diskAt(ctx, emptied.Add(after))
			if err != nil {
				return err
			}
			t.record(reading{title: fmt.Sprintf("disk after %g s, MB", after.Seconds()), value: disk})
		}
		return nil
	})
}

// ephemeral times rounds of short-lived consumers. Rounds slow down if deleted consumers leave a cost in the store.
func (t *scaleTrial) ephemeral(ctx context.Context) error {
	return t.on(ctx, holdfast, func(c *scaleCluster) error {
		s, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: scaleStream, Replicas: clusterNodes})
		if err != nil {
			return err
		}
		if _, err := c.load(ctx, "pub-async", 100, 128); err != nil {
			return err
		}
		var took [ephemeralRounds]float64
		for round := range took {
			took[round], err = timeCalls(ctx, t.size, func(ctx context.Context, _ int) error { return fetchOnce(ctx, s) })
			if err != nil {
				return err
			}
			t.record(reading{title: fmt.Sprintf("round %d, s", round+1), value: took[round]})
		}
		t.record(reading{title: "last round / first", value: took[ephemeralRounds-1] / took[0]})
		return nil
	})
}

// fetchOnce creates an ephemeral consumer, fetches one message and deletes the consumer.
func fetchOnce(ctx context.Context, s jetstream.Stream) error {
	consumer, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{InactiveThreshold: scaleCallTimeout})
	if err != nil {
		return err
	}
	if _, err := consumer.Next(); err != nil {
		return err
	}
	return s.DeleteConsumer(ctx, consumer.CachedInfo().Name)
}
