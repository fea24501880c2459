package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

// adminTimeout bounds connecting and each call that is not measured.
const adminTimeout = 20 * time.Second

// errLost means that the server lost messages that it had acknowledged.
var errLost = errors.New("messages were lost")

// errRejected means that publishes or acks failed.
var errRejected = errors.New("requests failed")

// A bench is one run against one stream.
type bench struct {
	c      *Config
	url    string // servers to connect to; narrowed to the leader once it is known
	t      *tally
	fill   *filler
	conns  []*nats.Conn // of the publishers
	admin  *nats.Conn
	js     jetstream.JetStream
	stream jetstream.Stream
	before uint64 // messages in the stream when the run began

	consumer jetstream.Consumer // nil in the publish modes
}

// runAll makes all runs and prints each. It stops after printing the first invalid one.
func runAll(ctx context.Context, c *Config, w io.Writer) error {
	for range c.Runs {
		r, err := runOnce(ctx, c)
		if r.Msgs > 0 || err == nil {
			err = errors.Join(err, r.print(c, w))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// runOnce sets up, measures, verifies and cleans up one run.
func runOnce(ctx context.Context, c *Config) (r Result, err error) {
	//nolint:gosec // The number of a run need not be secret.
	b := &bench{c: c, url: c.URL, fill: newFiller(c), t: newTally(c, rand.Uint32())}
	defer func() {
		err = errors.Join(err, b.tearDown(context.WithoutCancel(ctx)))
	}()
	if err := b.setUp(ctx); err != nil {
		return Result{}, err
	}
	if c.Mode == modeConsume || c.Mode == modeFetch {
		if err := b.publishAll(ctx, prefill); err != nil {
			return Result{}, fmt.Errorf("prefill: %w", err)
		}
		if _, err := b.verifyStored(ctx); err != nil {
			return Result{}, fmt.Errorf("prefill: %w", err)
		}
	}
	if c.hasConsumer() { // before the clock starts: JetStream first elects a leader for it
		b.consumer, err = b.createConsumer(ctx)
		if err != nil {
			return Result{}, err
		}
	}
	return b.measureRun(ctx)
}

// measureRun runs the mode between two readings of the CPU clocks, and verifies the result.
func (b *bench) measureRun(ctx context.Context) (Result, error) {
	server, err := processCPU(b.c.PIDs)
	if err != nil {
		return Result{}, err
	}
	own, err := ownCPU()
	if err != nil {
		return Result{}, err
	}
	begin := b.t.elapsed()
	b.t.recordProgress()
	end, runErr := b.runWorkload(ctx)
	drained := b.t.elapsed()

	r := newResult(b.c, b.t, max(end-begin, time.Nanosecond))
	r.Drain = (drained - end).Seconds()
	serverNow, err := processCPU(b.c.PIDs)
	if err != nil {
		return r, errors.Join(runErr, err)
	}
	ownNow, err := ownCPU()
	if err != nil {
		return r, errors.Join(runErr, err)
	}
	r.ServerCPU = perMillion(serverNow-server, r.Msgs)
	r.ClientCPU = perMillion(ownNow-own, r.Msgs)
	r.Lost, err = b.validateRun(ctx, runErr)
	return r, err
}

// runWorkload runs the measured workload. It returns the time at which the last message was counted, since the run began.
func (b *bench) runWorkload(ctx context.Context) (time.Duration, error) {
	if !b.c.hasConsumer() {
		err := b.publishAll(ctx, measured)
		return time.Duration(b.t.progress.Load()), err
	}
	published := make(chan struct{})
	var end time.Duration
	g, both := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(published)
		if b.c.Mode != modeWorkq {
			return nil
		}
		return b.publishAll(both, measured)
	})
	g.Go(func() error {
		var err error
		end, err = b.consumeAll(both, published)
		return err
	})
	if err := g.Wait(); err != nil {
		return end, err
	}
	return end, b.awaitDrained(ctx, b.consumer)
}

// validateRun checks that the run is valid. It returns how many acknowledged messages are missing.
func (b *bench) validateRun(ctx context.Context, runErr error) (lost int, err error) {
	problems := []error{runErr}
	if b.c.hasConsumer() {
		lost = b.t.acked.missingIn(b.t.received)
		if lost > 0 {
			problems = append(problems, fmt.Errorf("%w: %d of %d acknowledged messages were not delivered",
				errLost, lost, b.t.acked.len()))
		}
	}
	switch {
	case runErr != nil:
		return lost, errors.Join(problems...)
	case b.c.Mode == modeWorkq || b.c.WorkQueue:
		problems = append(problems, b.verifyEmpty(ctx))
	case !b.c.hasConsumer():
		lost, err = b.verifyStored(ctx)
		problems = append(problems, err)
	}
	if n := b.t.failures.Load(); n > 0 && !b.c.TolerateErrors {
		problems = append(problems, fmt.Errorf("%w: %d, the first: %w", errRejected, n, b.t.firstFailure()))
	}
	return lost, errors.Join(problems...)
}

// verifyStored waits until the stream holds everything that was acknowledged; acknowledgements weaker than
// quorum may come before that. With failures it may hold more, since a request may fail after it was
// stored. It returns how many are missing.
func (b *bench) verifyStored(ctx context.Context) (missing int, err error) {
	want := b.before + uint64(b.t.acked.len())
	mayBeMore := b.t.failures.Load() > 0
	err = b.pollUntil(ctx, func() (string, error) {
		info, err := b.stream.Info(ctx)
		if err != nil {
			return "", fmt.Errorf("stream info: %w", err)
		}
		got := info.State.Msgs
		missing = int(want - min(got, want))
		if got < want || (got > want && !mayBeMore) {
			return fmt.Sprintf("the stream holds %d messages (sequences %d to %d), want %d",
				got, info.State.FirstSeq, info.State.LastSeq, want), nil
		}
		return "", nil
	})
	if err != nil {
		return missing, fmt.Errorf("%w: %w", errLost, err)
	}
	return 0, nil
}

// verifyEmpty waits until a work queue holds nothing.
func (b *bench) verifyEmpty(ctx context.Context) error {
	return b.pollUntil(ctx, func() (string, error) {
		info, err := b.stream.Info(ctx)
		if err != nil {
			return "", fmt.Errorf("stream info: %w", err)
		}
		if n := info.State.Msgs; n > 0 {
			return fmt.Sprintf("the work queue still holds %d messages", n), nil
		}
		return "", nil
	})
}

// setUp connects, creates the stream, and reconnects to its leader.
func (b *bench) setUp(ctx context.Context) error {
	var err error
	b.admin, b.js, err = b.connectServers(ctx)
	if err != nil {
		return err
	}
	if err := b.openStream(ctx); err != nil {
		return err
	}
	if b.c.ToLeader || b.c.ToFollower {
		if err := b.narrowToLeader(ctx); err != nil {
			return err
		}
	}
	for range b.c.Conns {
		nc, _, err := b.connectServers(ctx)
		if err != nil {
			return err
		}
		b.conns = append(b.conns, nc)
	}
	return nil
}

// openStream uses the existing stream (--keep), or deletes it and creates it again.
func (b *bench) openStream(ctx context.Context) error {
	if b.c.Keep {
		s, err := b.js.Stream(ctx, b.c.Stream)
		if err == nil {
			b.stream, b.before = s, s.CachedInfo().State.Msgs
			return nil
		}
		if !errors.Is(err, jetstream.ErrStreamNotFound) {
			return fmt.Errorf("stream %s: %w", b.c.Stream, err)
		}
	} else if err := b.deleteStream(ctx); err != nil {
		return err
	}
	cfg := jetstream.StreamConfig{
		Name: b.c.Stream, Subjects: []string{b.c.Subject, b.c.Subject + ".>"},
		Replicas: b.c.Replicas, Storage: jetstream.FileStorage,
	}
	if b.c.Storage == "memory" {
		cfg.Storage = jetstream.MemoryStorage
	}
	if b.c.Mode == modeWorkq || b.c.WorkQueue {
		cfg.Retention = jetstream.WorkQueuePolicy
	}
	s, err := createWithRetry(ctx, b.js.CreateStream, cfg)
	if err != nil {
		return fmt.Errorf("create stream %s: %w", b.c.Stream, err)
	}
	b.stream = s
	if s.CachedInfo().State.Msgs == 0 {
		return nil
	}
	// nats-server v2.15.3: a stream that is created right after one of its name was deleted may find its
	// data.
	if err := s.Purge(ctx); err != nil {
		return fmt.Errorf("purge stream %s: %w", b.c.Stream, err)
	}
	return nil
}

// createWithRetry retries a request once if it gets no reply, because a JetStream cluster loses requests while it elects
// leaders.
func createWithRetry[C, T any](ctx context.Context, request func(context.Context, C) (T, error), cfg C) (T, error) {
	created, err := request(ctx, cfg)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return request(ctx, cfg)
	}
	return created, err
}

func (b *bench) deleteStream(ctx context.Context) error {
	err := b.js.DeleteStream(ctx, b.c.Stream)
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("delete stream %s: %w", b.c.Stream, err)
	}
	return nil
}

// narrowToLeader keeps only the server that leads the stream, if it is in --url. That is the best case for every system.
// With --to-follower it keeps another server. It waits for a leader, which a new stream may not have yet.
func (b *bench) narrowToLeader(ctx context.Context) error {
	leader := ""
	err := b.pollUntil(ctx, func() (string, error) {
		info, err := b.stream.Info(ctx)
		switch {
		case err != nil:
			return "", fmt.Errorf("stream info: %w", err)
		case info.Cluster == nil:
			return "", nil // a server without a cluster
		case info.Cluster.Leader == "":
			return "the stream has no leader", nil
		}
		leader = info.Cluster.Leader
		return "", nil
	})
	if err != nil {
		return err
	}
	for url := range strings.SplitSeq(b.c.URL, ",") {
		b.url = strings.TrimSpace(url)
		nc, _, err := b.connectServers(ctx)
		if err != nil {
			continue // an unreachable server is not a candidate
		}
		name := nc.ConnectedServerName()
		nc.Close()
		if leader != "" && (name == leader) != b.c.ToFollower {
			return nil
		}
	}
	if b.c.ToFollower {
		return errors.New("--to-follower: --url names no server other than the stream's leader")
	}
	b.url = b.c.URL
	return nil
}

// connectServers opens a connection that uses only the given servers, and ignores those that the cluster announces.
func (b *bench) connectServers(ctx context.Context) (*nats.Conn, jetstream.JetStream, error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	opts := []nats.Option{
		nats.Name("jsbench"), nats.Timeout(adminTimeout),
		nats.MaxReconnects(-1), nats.IgnoreDiscoveredServers(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { b.t.recordFailure(err) }),
	}
	if b.c.Creds != "" {
		opts = append(opts, nats.UserCredentials(b.c.Creds))
	}
	if b.c.CA != "" {
		opts = append(opts, nats.RootCAs(b.c.CA))
	}
	nc, err := nats.Connect(b.url, opts...)
	if err != nil {
		return nil, nil, fmt.Errorf("connect to %s: %w", b.url, err)
	}
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(adminTimeout))
	if err != nil {
		nc.Close()
		return nil, nil, err
	}
	return nc, js, nil
}

// tearDown deletes the stream or consumer that the run created, and closes its connections.
func (b *bench) tearDown(ctx context.Context) error {
	var err error
	switch {
	case b.stream == nil:
	case !b.c.Keep:
		err = b.deleteStream(ctx)
	case b.c.hasConsumer():
		err = b.stream.DeleteConsumer(ctx, durable)
		if errors.Is(err, jetstream.ErrConsumerNotFound) {
			err = nil
		}
	}
	for _, nc := range b.conns {
		nc.Close()
	}
	if b.admin != nil {
		b.admin.Close()
	}
	return err
}
