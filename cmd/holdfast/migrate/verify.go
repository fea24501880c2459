package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// verifyCopy compares a copy with the source as it is now. It returns what differs, with the remedy, or "".
func (r *run) verifyCopy(ctx context.Context, s *stream) (string, error) {
	asked := time.Now()
	source, err := r.from.streamInfo(ctx, s.name)
	if err != nil {
		return "", err
	}
	target, err := r.to.streamInfo(ctx, s.name)
	if err != nil {
		return "", err
	}
	now, has := &source.info.State, &target.info.State
	switch {
	case sourceOf(&source.info) != s.source:
		return "it was deleted and created again on the source; run again with --restart", nil
	case now.LastSeq != s.state.LastSeq:
		return fmt.Sprintf("the source is still being published to: its last sequence went from %d to %d; "+
			"stop its publishers and run again", s.state.LastSeq, now.LastSeq), nil
	case has.LastSeq != now.LastSeq:
		return fmt.Sprintf("the last sequence is %d on the source and %d on the target; delete it there and run again",
			now.LastSeq, has.LastSeq), nil
	case has.Msgs == now.Msgs:
		return r.verifyUnused(ctx, s)
	case has.Msgs > now.Msgs:
		ok, err := r.surplusExpired(ctx, &source.info, &target.info, asked)
		if err != nil {
			return "", err
		}
		if ok {
			r.printLine("%s: %d copied messages have since expired on the source", s.name, has.Msgs-now.Msgs)
			return r.verifyUnused(ctx, s)
		}
	}
	return fmt.Sprintf("the source has %d messages and the target %d; "+
		"stop the clients of the source and run again with --restart", now.Msgs, has.Msgs), nil
}

// verifyUnused looks for deliveries since the inspection. Otherwise it takes the newer positions.
func (r *run) verifyUnused(ctx context.Context, s *stream) (string, error) {
	all, err := r.from.listConsumers(ctx, s.name)
	if err != nil {
		return "", err
	}
	before := make(map[string]uint64)
	for _, c := range s.consumers {
		before[c.Name] = c.Delivered.Consumer
	}
	all = slices.DeleteFunc(all, func(d *described[jsapi.ConsumerInfo]) bool {
		return d.info.Config == nil || !isLongLived(d.info.Config)
	})
	var now []*jsapi.ConsumerInfo
	for _, d := range all {
		if delivered, ok := before[d.info.Name]; !ok || delivered != d.info.Delivered.Consumer {
			return fmt.Sprintf("consumer %s is still in use on the source; stop its workers and run again", d.info.Name), nil
		}
		now = append(now, &d.info)
	}
	if len(now) != len(before) {
		return "a consumer was deleted on the source; run again", nil
	}
	s.consumers = now
	return "", nil
}

// copyAndVerifyConsumers creates the consumers, and compares each with the source's. It returns what differs, with the
// remedy, or "".
func (r *run) copyAndVerifyConsumers(ctx context.Context, s *stream) (string, error) {
	var short []string
	for _, c := range s.consumers {
		n, err := r.copyConsumer(ctx, s, c)
		want, schedules := countOutstanding(c), uint64(0)
		if err == nil && n < want && s.config.IsJobQueue() && s.config.AllowSchedules {
			schedules, err = r.countSchedules(ctx, s, c)
		}
		if err != nil {
			return "", fmt.Errorf("consumer %s: %w", c.Name, err)
		}
		has := natsclient.Count(n, "message") + " to deliver"
		if schedules > 0 {
			has += " and " + natsclient.Count(schedules, "schedule")
		}
		source := fmt.Sprintf("the source has %d pending and %d awaiting an ack", c.NumPending, c.NumAckPending)
		s.summaries = append(s.summaries, fmt.Sprintf("consumer %s: %s; %s", c.Name, has, source))
		if n+schedules < want {
			short = append(short, fmt.Sprintf("consumer %s has %s, but %s", c.Name, has, source))
		}
	}
	if len(short) == 0 {
		return "", nil
	}
	return strings.Join(short, "; ") + "; let the workers finish the messages that await an ack and run again, " +
		"or accept the difference with --allow-changes", nil
}
