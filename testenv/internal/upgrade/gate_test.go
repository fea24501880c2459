package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func gatedStream() jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: "GATED", Subjects: []string{"gated"}, AllowMsgTTL: true}
}

func gatedQueue() (queue, letters jetstream.StreamConfig) {
	queue = jetstream.StreamConfig{
		Name: "GATED_JOBS", Retention: jetstream.WorkQueuePolicy,
		Metadata: map[string]string{"holdfast.jobs": "true", "holdfast.dead_letter": "GATED_DEAD"},
	}
	return queue, jetstream.StreamConfig{Name: "GATED_DEAD", Metadata: map[string]string{"holdfast.dead_letter_for": queue.Name}}
}

// checkGated expects an upgraded leader to reject the features that the first release lacks, with the remedy.
func (c *client) checkGated(t *testing.T) {
	t.Helper()
	queue, letters := gatedQueue()
	for feature, cfg := range map[string]jetstream.StreamConfig{
		"allow_msg_ttl": gatedStream(), "holdfast.jobs": queue, "holdfast.dead_letter_for": letters,
		"allow_msg_schedules": {Name: "SCHEDULES", AllowMsgSchedules: true},
	} {
		poll.For(t, c.name+", asking for "+feature, func(ctx context.Context) error {
			_, err := c.js.CreateStream(ctx, cfg)
			if err == nil {
				t.Fatalf("a stream with %s was created while an old node runs", feature)
			}
			if text := err.Error(); strings.Contains(text, feature) && strings.Contains(text, "upgrade every node") {
				return nil
			}
			return err
		})
	}
}

// checkUngated expects the same features to work.
func (c *client) checkUngated(t *testing.T) {
	t.Helper()
	c.checkJobQueue(t)
	var s jetstream.Stream
	poll.For(t, c.name+", using a new feature", func(ctx context.Context) (err error) {
		s, err = c.js.CreateStream(ctx, gatedStream())
		if err == nil {
			_, err = c.js.Publish(ctx, "gated", nil, jetstream.WithMsgTTL(time.Second))
		}
		return err
	})
	poll.For(t, c.name+", waiting for a TTL", func(ctx context.Context) error {
		if _, err := s.GetMsg(ctx, 1); !errors.Is(err, jetstream.ErrMsgNotFound) {
			return errors.Join(fmt.Errorf("message 1 of %s has not expired", gatedStream().Name), err)
		}
		return nil
	})
}

// checkJobQueue expects a terminated job to become a dead letter.
func (c *client) checkJobQueue(t *testing.T) {
	t.Helper()
	queue, letters := gatedQueue()
	for _, cfg := range []jetstream.StreamConfig{queue, letters} {
		poll.For(t, c.name+", creating "+cfg.Name, func(ctx context.Context) error {
			_, err := c.js.CreateStream(ctx, cfg)
			return err
		})
	}
	poll.For(t, c.name+", terminating a job", func(ctx context.Context) error {
		workers, err := c.js.CreateConsumer(ctx, queue.Name, jetstream.ConsumerConfig{Durable: "workers"})
		if err != nil {
			return err
		}
		if _, err := c.js.Publish(ctx, queue.Name, nil); err != nil {
			return err
		}
		job, err := workers.Next(jetstream.FetchContext(ctx))
		if err != nil {
			return err
		}
		return job.Term()
	})
	poll.For(t, c.name+", reading its dead letter", func(ctx context.Context) error {
		s, err := c.js.Stream(ctx, letters.Name)
		if err == nil {
			_, err = s.GetMsg(ctx, 1)
		}
		return err
	})
}
