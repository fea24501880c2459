package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// indefinitely is the length of a pause without an end, which JetStream does not have.
	indefinitely = 100 * 365 * day
	// endless is the length above which a pause is shown without an end.
	endless = 10 * 365 * day
)

// pauseState is a consumer after pause or resume.
type pauseState struct {
	Consumer  string        `json:"consumer"`
	Paused    bool          `json:"paused"`
	Remaining time.Duration `json:"pause_remaining,omitempty"`
}

// Run pauses the consumers of a queue.
func (k *pauseCmd) Run(p *natsclient.Process) error {
	return run(p, &k.Client, func(ctx context.Context, c *client) error {
		return c.pause(ctx, k.Name, k.Consumer, cmp.Or(orZero(k.For), indefinitely))
	})
}

// Run resumes the consumers of a queue, which also lifts their holds, or lifts the hold of one tenant.
func (r *resumeCmd) Run(p *natsclient.Process) error {
	return run(p, &r.Client, func(ctx context.Context, c *client) error {
		if r.Tenant != nil {
			return c.liftHold(ctx, r.Name, r.Consumer, *r.Tenant)
		}
		return c.pause(ctx, r.Name, r.Consumer, 0)
	})
}

// pause pauses the named consumers, or all, for a time. With 0 it resumes them.
func (c *client) pause(ctx context.Context, queue string, names []string, length time.Duration) error {
	info, err := c.Queue(ctx, queue)
	if err != nil {
		return err
	}
	consumers, err := c.namedConsumers(ctx, queue, names)
	if err != nil {
		return err
	}
	var body jsapi.PauseRequest
	if length > 0 {
		body.PauseUntil = info.TimeStamp.Add(length - info.ClockOffset) // the server's clock decides when a pause ends
	}
	var states []pauseState
	for _, consumer := range consumers {
		reply, err := natsclient.Request[jsapi.PauseResponse](ctx, c.Client,
			c.Subject(jsapi.VerbConsumerPause, queue, consumer.Name), body)
		if err != nil {
			return fmt.Errorf("consumer %q: %w; it is safe to repeat the command", consumer.Name, err)
		}
		states = append(states, pauseState{consumer.Name, reply.Paused, reply.PauseRemaining})
	}
	return c.Print(states, func(w io.Writer) {
		for _, s := range states {
			if s.Paused {
				line(w, "Consumer %s of %s is paused %s.", s.Consumer, queue, pauseLength(s.Remaining))
			} else {
				line(w, "Consumer %s of %s is delivering jobs.", s.Consumer, queue)
			}
		}
	})
}

func pauseLength(remaining time.Duration) string {
	if remaining > endless {
		return "until it is resumed"
	}
	return "for " + natsclient.RoughDuration(remaining)
}
