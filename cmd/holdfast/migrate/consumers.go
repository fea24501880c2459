package migrate

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// isLongLived reports whether a consumer is copied. A consumer without a durable name is copied only if it tracks acks
// and is meant to outlive its clients.
func isLongLived(cfg *jsapi.ConsumerConfig) bool {
	longLived := cfg.AckPolicy != jsapi.AckNone && cfg.InactiveThreshold >= time.Minute
	return !cfg.Direct && !cfg.Sourcing && (cfg.IsDurable() || longLived)
}

func (r *run) inspectConsumer(s *stream, d *described[jsapi.ConsumerInfo]) {
	c := &d.info
	if c.Config == nil || !isLongLived(c.Config) {
		s.addNote("consumer %s is ephemeral or feeds another stream, and is not copied", c.Name)
		return
	}
	s.consumers = append(s.consumers, c)
	if bad := jsapi.DecodeStrict(d.config, new(jsapi.ConsumerConfig)); bad != nil {
		s.addNote("a setting of consumer %s is not copied: %s", c.Name, bad.Description)
	}
	if _, bad := jsapi.CheckConsumerConfig(s.targetConfig(c), &jsapi.ConsumerEnv{Stream: s.config}); bad != nil {
		s.addProblem("consumer %s: %s", c.Name, bad.Description)
	}
	if s.config.IsJobQueue() {
		s.noteJobConsumer(c)
	}
	if c.NumWaiting > 0 || c.PushBound {
		s.addNote("consumer %s has connected workers; stop them first", c.Name)
	}
	if limit := c.Config.InactiveThreshold; limit > 0 {
		s.addNote("consumer %s is deleted unless it is used within %s of the import", c.Name, limit)
	}
	if s.config.Retention != jsapi.WorkQueuePolicy {
		r.notePosition(s, c)
	}
}

// notePosition warns of a consumer that may start below its oldest unacknowledged message.
func (r *run) notePosition(s *stream, c *jsapi.ConsumerInfo) {
	switch {
	case !mayHaveExhausted(c):
	case r.SkipExhausted:
		s.addNote("consumer %s may have given up messages after max_deliver; they are skipped", c.Name)
	default:
		s.addNote("consumer %s may have given up messages after max_deliver, so it starts from its beginning; "+
			"see --skip-exhausted", c.Name)
	}
	policy := c.Config.DeliverPolicy
	estimated := policy == jsapi.DeliverNew || policy == jsapi.DeliverLast
	startEstimated := lacksFloor(c) && estimated
	if startEstimated || mayHideLastValue(c) {
		s.addNote("the source does not report the oldest unacknowledged message of consumer %s, so the copy may deliver "+
			"older ones; to avoid that, let its workers finish the %s awaiting an ack", c.Name,
			natsclient.Count(uint64(c.NumAckPending), "message"))
	}
}

func (s *stream) targetConfig(c *jsapi.ConsumerInfo) *jsapi.ConsumerConfig {
	cfg := c.Config.Clone()
	cfg.Name, cfg.Replicas = c.Name, 0
	if s.config.IsJobQueue() {
		makeJobConsumer(cfg)
	}
	return cfg
}

// copyConsumer creates a consumer on the target, and returns how many messages it has to deliver.
func (r *run) copyConsumer(ctx context.Context, s *stream, c *jsapi.ConsumerInfo) (uint64, error) {
	next, err := r.nextSeq(ctx, s, c)
	if err != nil {
		return 0, err
	}
	request := jsapi.ImportConsumer{Config: *s.targetConfig(c), NextSeq: next}
	request.LastValuesTo, err = r.lastValuesEnd(ctx, s, c)
	if err != nil {
		return 0, err
	}
	if request.LastValuesTo >= next {
		switch n, err := r.createConsumer(ctx, s, &request); {
		case err != nil, n >= countOutstanding(c):
			return n, err
		default: // its initial values end earlier, as on a mirror that was behind
			if err := r.deleteConsumer(ctx, s, c.Name); err != nil {
				return 0, err
			}
		}
		s.summaries = append(s.summaries, "consumer "+c.Name+" also delivers values that later ones have replaced")
	}
	request.LastValuesTo = 0
	return r.createConsumer(ctx, s, &request)
}

// countOutstanding returns how many messages of a source consumer are undelivered or unacknowledged.
func countOutstanding(c *jsapi.ConsumerInfo) uint64 { return c.NumPending + uint64(c.NumAckPending) }

func (r *run) createConsumer(ctx context.Context, s *stream, c *jsapi.ImportConsumer) (uint64, error) {
	made, err := callAPI[jsapi.ConsumerInfo](ctx, r.to, r.to.apiSubject(jsapi.VerbStreamImport, s.name),
		jsapi.ImportRequest{Source: s.source, Consumer: c})
	if jobs := made.Holdfast; jobs != nil {
		return jobs.Ready + jobs.Blocked + jobs.Delayed + jobs.Waiting, err
	}
	return made.NumPending, err
}

// deleteConsumers removes the consumers that an interrupted run has created, because their positions may be out of date.
func (r *run) deleteConsumers(ctx context.Context, s *stream) error {
	consumers, err := r.to.listConsumers(ctx, s.name)
	for _, c := range consumers {
		if err := r.deleteConsumer(ctx, s, c.info.Name); err != nil {
			return err
		}
	}
	return err
}

func (r *run) deleteConsumer(ctx context.Context, s *stream, name string) error {
	_, err := callAPI[jsapi.Response](ctx, r.to, r.to.apiSubject(jsapi.VerbConsumerDelete, s.name, name), nil)
	if jsapi.IsCode(err, jsapi.CodeConsumerNotFound) {
		return nil
	}
	return err
}
