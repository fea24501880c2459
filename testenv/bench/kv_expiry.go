package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	expiryTitle  = "message TTLs due at once"
	expiryStream = "EXPIRY"
	// The time to fill the stream is estimated from a trial with a share of the messages, and given a margin.
	trialShare, fillMargin, fillSlack = 10, 2, 3 * time.Second
	// idleFor is how long the publishers are watched before anything expires.
	idleFor = time.Second
)

// measureExpiry lets many messages of Holdfast expire within one second, and measures how long publishers wait.
func measureExpiry(ctx context.Context, r *kvRun) (text string, err error) {
	s, err := r.start(ctx, holdfast)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	stream, due, err := s.fillExpiring(ctx)
	if err != nil {
		return "", fmt.Errorf("filling the stream with TTLs: %w\n%s", err, s.system.logs())
	}
	r.say("%d TTLs are due in %v", r.c.Expiries, time.Until(due).Round(time.Second))
	write := func(ctx context.Context) error {
		_, err := s.nodes[0].Publish(ctx, "expiry.writer", s.payload)
		return err
	}
	if err := waitUntil(ctx, due.Add(-idleFor)); err != nil {
		return "", err
	}
	results := table{head: []string{"Holdfast", "Seconds", "Neighbour's longest wait, ms", "Writer's"}}
	for _, row := range []struct {
		title string
		run   func(context.Context) error
	}{
		{"before the expiry", func(ctx context.Context) error { return waitUntil(ctx, due) }},
		{count(r.c.Expiries) + " " + expiryTitle, func(ctx context.Context) error { return awaitExpired(ctx, stream) }},
	} {
		d, writer := s.whileWriting(ctx, write, row.run)
		if err := errors.Join(d.err, d.neighbourErr); err != nil {
			return "", fmt.Errorf("%s: %w\n%s", row.title, err, s.system.logs())
		}
		r.say("%s: %s ms, writer %s ms, turns up to %v", row.title, &d, millis(writer), d.turn)
		results.add(row.title, number(d.took.Seconds()), millis(d.waited), millis(writer))
	}
	return results.String(), nil
}

// fillExpiring stores messages, each on its own subject, that all expire in the second after due.
func (s *kvSystem) fillExpiring(ctx context.Context) (stream jetstream.Stream, due time.Time, err error) {
	stream, err = s.nodes[0].CreateStream(ctx, jetstream.StreamConfig{
		Name: expiryStream, Subjects: []string{"expiry.>"}, Replicas: s.c.Nodes, AllowMsgTTL: true,
	})
	if err != nil {
		return nil, due, err
	}
	message := func(i int) *nats.Msg {
		ttl := max(time.Until(due), 0).Truncate(time.Second) + time.Second
		return &nats.Msg{
			Subject: "expiry." + strconv.Itoa(i), Data: s.payload,
			Header: nats.Header{jetstream.MsgTTLHeader: {ttl.String()}},
		}
	}
	began := time.Now()
	due = began.Add(time.Hour)
	if err := errors.Join(s.fill(ctx, s.c.Expiries/trialShare, message), stream.Purge(ctx)); err != nil {
		return nil, due, err
	}
	due = time.Now().Add(time.Since(began)*trialShare*fillMargin + fillSlack)
	if err = s.fill(ctx, s.c.Expiries, message); err == nil && time.Until(due) < idleFor {
		err = errors.New("it took too long, so the messages are not due together; run it on a quiet machine")
	}
	return stream, due, err
}

// awaitExpired returns when only the writer's subject is left.
func awaitExpired(ctx context.Context, stream jetstream.Stream) error {
	return process.Until(ctx, func() error {
		info, err := stream.Info(ctx)
		if err == nil && info.State.NumSubjects > 1 {
			err = fmt.Errorf("%d subjects are left", info.State.NumSubjects)
		}
		return err
	})
}

func waitUntil(ctx context.Context, t time.Time) error {
	select {
	case <-time.After(time.Until(t)):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
