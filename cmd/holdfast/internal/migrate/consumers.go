package migrate

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// lasting reports whether a consumer is copied. One without a durable name is, if it tracks acks and is meant to
// outlive its clients.
func lasting(cfg *jsapi.ConsumerConfig) bool {
	return !cfg.Direct && !cfg.Sourcing &&
		(cfg.IsDurable() || cfg.AckPolicy != jsapi.AckNone && cfg.InactiveThreshold >= time.Minute)
}

func (r *run) inspectConsumer(s *stream, d *described[jsapi.ConsumerInfo]) {
	c := &d.info
	if c.Config == nil || !lasting(c.Config) {
		s.note("consumer %s is ephemeral or feeds another stream, and is not copied", c.Name)
		return
	}
	s.consumers = append(s.consumers, c)
	if bad := jsapi.DecodeStrict(d.config, new(jsapi.ConsumerConfig)); bad != nil {
		s.note("a setting of consumer %s is not copied: %s", c.Name, bad.Description)
	}
	if _, bad := jsapi.CheckConsumerConfig(targetConfig(c), &jsapi.ConsumerEnv{Stream: s.config}); bad != nil {
		s.problem("consumer %s: %s", c.Name, bad.Description)
	}
	if c.NumWaiting > 0 || c.PushBound {
		s.note("consumer %s has connected workers; stop them first", c.Name)
	}
	if limit := c.Config.InactiveThreshold; limit > 0 {
		s.note("consumer %s is deleted unless it is used within %s of the import", c.Name, limit)
	}
	switch {
	case !mayHaveExhausted(c) || s.config.Retention == jsapi.WorkQueuePolicy:
	case r.SkipExhausted:
		s.note("consumer %s may have given up messages after max_deliver; they are skipped", c.Name)
	default:
		s.note("consumer %s may have given up messages after max_deliver, so it starts from its beginning; "+
			"see --skip-exhausted", c.Name)
	}
}

func targetConfig(c *jsapi.ConsumerInfo) *jsapi.ConsumerConfig {
	cfg := c.Config.Clone()
	cfg.Name, cfg.Replicas = c.Name, 0
	return cfg
}

// mayHaveExhausted reports whether unacknowledged messages may lie below the ack floor. JetStream moves the floor past
// a message that has reached max_deliver and only counts it as redelivered, and with a max_deliver of 1 not even that.
func mayHaveExhausted(c *jsapi.ConsumerInfo) bool {
	switch limit := c.Config.MaxDeliver; {
	case c.Config.AckPolicy == jsapi.AckNone:
		return false
	case limit == 1:
		return c.Delivered.Consumer > 0
	case limit > 1:
		return c.NumRedelivered > 0
	}
	return c.NumRedelivered > c.NumAckPending // it had a limit before
}

// nextSeq returns a sequence below which the consumer has no unacknowledged message.
func (r *run) nextSeq(ctx context.Context, s *stream, c *jsapi.ConsumerInfo) (uint64, error) {
	if s.config.Retention == jsapi.WorkQueuePolicy {
		return 1, nil // it holds no acknowledged message
	}
	next := c.AckFloor.Stream + 1
	if c.NumAckPending == 0 {
		next = c.Delivered.Stream + 1
	}
	if c.Delivered.Consumer == 0 { // older servers may report no position before the first delivery
		next = max(next, c.Config.OptStartSeq)
	}
	if !mayHaveExhausted(c) || r.SkipExhausted {
		return next, nil
	}
	first, err := r.beginning(ctx, s, c)
	return min(first, next), err
}

// beginning returns a sequence below which the consumer has never delivered.
func (r *run) beginning(ctx context.Context, s *stream, c *jsapi.ConsumerInfo) (uint64, error) {
	since := c.Config.OptStartTime
	if c.Config.DeliverPolicy == jsapi.DeliverNew {
		since = new(c.Created.Add(-time.Minute)) // the clocks of the source's servers may differ
	}
	if since == nil {
		return max(c.Config.OptStartSeq, 1), nil
	}
	m, err := r.to.next(ctx, s.name, jsapi.MsgGetRequest{StartTime: since})
	if m == nil {
		return s.state.LastSeq + 1, err
	}
	return m.Sequence, err
}

func (r *run) copyConsumer(ctx context.Context, s *stream, c *jsapi.ConsumerInfo) (summary string, err error) {
	next, err := r.nextSeq(ctx, s, c)
	if err != nil {
		return "", err
	}
	made, err := call[jsapi.ConsumerInfo](ctx, r.to, r.to.subject(jsapi.VerbStreamImport, s.name),
		jsapi.ImportRequest{Source: s.source, Consumer: &jsapi.ImportConsumer{Config: *targetConfig(c), NextSeq: next}})
	if err != nil {
		return "", fmt.Errorf("consumer %s: %w", c.Name, err)
	}
	return fmt.Sprintf("consumer %s: %s to deliver; the source has %d pending and %d awaiting an ack", c.Name,
		natsclient.Count(made.NumPending, "message"), c.NumPending, c.NumAckPending), nil
}

// deleteConsumers removes those that an interrupted run has created, because their positions may be out of date.
func (r *run) deleteConsumers(ctx context.Context, s *stream) error {
	consumers, err := r.to.consumers(ctx, s.name)
	for _, c := range consumers {
		_, err := call[jsapi.Response](ctx, r.to, r.to.subject(jsapi.VerbConsumerDelete, s.name, c.info.Name), nil)
		if err != nil && !natsclient.HasCode(err, jsapi.CodeConsumerNotFound) {
			return err
		}
	}
	return err
}
