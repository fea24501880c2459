package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// withEntries returns a copy of metadata with more entries.
func withEntries(metadata, entries map[string]string) map[string]string {
	all := make(map[string]string)
	maps.Copy(all, metadata)
	maps.Copy(all, entries)
	return all
}

// makeJobQueue changes the configuration of a work queue into that of a job queue.
func (s *stream) makeJobQueue() {
	switch cfg := s.config; {
	case cfg.Retention != jsapi.WorkQueuePolicy:
		s.addProblem("only a work queue can become a job queue, and its retention is %s; leave it out of --job-queue",
			cfg.Retention)
	case s.sealed:
		s.addProblem("a sealed stream cannot become a job queue; leave it out of --job-queue")
	default:
		cfg.Metadata = withEntries(cfg.Metadata, map[string]string{
			jsapi.MetaJobs: "true", jsapi.MetaDeadLetter: s.name + "_DEAD",
		})
	}
}

// deadLetterName returns the name of the stream's dead-letter stream on the target, or "".
func (s *stream) deadLetterName() string {
	if queue := s.config.JobQueue(); queue != nil {
		return queue.DeadLetter
	}
	return ""
}

func (s *stream) deadLetterConfig() *jsapi.StreamConfig {
	return &jsapi.StreamConfig{
		Name: s.deadLetterName(), Retention: jsapi.LimitsPolicy, Storage: jsapi.FileStorage, Discard: jsapi.DiscardNew,
		MaxBytes: s.config.MaxBytes, Replicas: s.config.Replicas,
		Metadata: map[string]string{jsapi.MetaDeadLetterFor: s.name},
	}
}

// inspectJobQueue lists how the job queue will differ from the work queue, and checks its dead-letter stream.
func (r *run) inspectJobQueue(ctx context.Context, s *stream) error {
	cfg, dead := s.config, s.deadLetterName()
	s.addNote("it becomes a job queue: a nak or a missed ack_wait retries a job after a growing delay, and Holdfast- " +
		"headers take effect, also those of stored messages")
	s.addNote("a prefetched job counts as running, so workers should pull only as many as they run at once")
	discardsOld := cfg.Discard == jsapi.DiscardOld && (cfg.MaxMsgs > 0 || cfg.MaxBytes > 0)
	if cfg.MaxAge > 0 || discardsOld || cfg.MaxMsgsPer > 0 {
		s.addNote("its max_age or limits may remove jobs without a dead letter")
	}
	if cfg.AllowSchedules {
		s.addNote("workers get the jobs that its schedules fire, but not the schedules themselves")
	}
	if len(s.consumers) == 0 {
		s.addNote(`it has no consumer; after the import, "holdfast queue add %s" creates one`, s.name)
	}
	if dead == "" {
		return nil
	}
	s.addNote("jobs that are terminated or reach max_deliver move to the dead-letter stream %s", dead)
	target, err := r.to.streamInfo(ctx, dead)
	if err != nil && !jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
		return err
	}
	takenOnTarget := err == nil && target.info.Config.DeadLetterFor() != s.name
	if slices.Contains(r.sourceStreams, dead) || takenOnTarget {
		s.addProblem(`another stream has the name of its dead-letter stream, %s; first create the queue on the target with `+
			`"holdfast queue add %s --subjects SUBJECTS --dead-letter NAME", and delete its consumer`, dead, s.name)
	}
	return nil
}

// createDeadLetters creates the dead-letter stream of a job queue, unless it exists.
func (r *run) createDeadLetters(ctx context.Context, s *stream) error {
	name := s.deadLetterName()
	if name == "" {
		return nil
	}
	_, err := r.to.streamInfo(ctx, name)
	if jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
		err = r.createStream(ctx, s.deadLetterConfig())
	}
	if err != nil {
		return fmt.Errorf("dead-letter stream %s: %w", name, err)
	}
	return nil
}

// makeJobConsumer replaces the settings that a consumer of a job queue has in another form.
func makeJobConsumer(cfg *jsapi.ConsumerConfig) {
	cfg.Durable = cfg.Name
	if len(cfg.BackOff) > 0 {
		cfg.Metadata = withEntries(cfg.Metadata, map[string]string{
			jsapi.MetaRetryBase: cfg.BackOff[0].String(), jsapi.MetaRetryMax: slices.Max(cfg.BackOff).String(),
		})
		cfg.AckWait, cfg.BackOff = cfg.BackOff[0], nil // the first entry is the ack_wait on the source, too
	}
}

// noteJobConsumer lists how a consumer of the job queue will differ from the source's.
func (s *stream) noteJobConsumer(c *jsapi.ConsumerInfo) {
	if !c.Config.IsDurable() {
		s.addNote("consumer %s becomes durable", c.Name)
	}
	if len(c.Config.BackOff) > 0 {
		cfg := s.targetConfig(c)
		retry := cfg.JobConsumer()
		s.addNote("consumer %s: backoff becomes an ack_wait of %s and retry delays that double from %s to %s",
			c.Name, cfg.AckWait, retry.RetryBase, retry.RetryMax)
	}
	if c.Config.MaxDeliver <= 0 {
		s.addNote("consumer %s has no max_deliver, so it retries a failing job forever; set one after the import", c.Name)
	}
}

// countSchedules returns how many of a consumer's messages are schedules, which a job queue does not deliver.
func (r *run) countSchedules(ctx context.Context, s *stream, c *jsapi.ConsumerInfo) (n uint64, err error) {
	err = r.eachOf(ctx, s, c, span{max(s.state.FirstSeq, 1), s.state.LastSeq}, func(m *jsapi.StoredMsg) {
		if pattern, _ := jsapi.HeaderGet(m.Header, jsapi.HdrSchedule); len(pattern) > 0 {
			n++
		}
	})
	return n, err
}
