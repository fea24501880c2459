package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

const (
	riverConnections = 16
	riverBatch       = 10_000
	riverInserters   = 2
	riverPoll        = 20 * time.Millisecond
)

type riverArgs struct {
	Payload  string    `json:"payload"`
	Document *document `json:"document,omitempty"`
}

// Kind names the job's worker.
func (riverArgs) Kind() string { return "bench" }

type riverSystem struct {
	pool *pgxpool.Pool
	// Inserts notify the workers at most once per fetch cooldown, and PostgreSQL serializes the commits that notify.
	// So producer has the default cooldown, except while handlers wait for jobs.
	producer *river.Client[pgx.Tx]
}

func newRiver(ctx context.Context, url string, connections int32) (*riverSystem, error) {
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	cfg.MinConns, cfg.MaxConns = connections, connections
	s := &riverSystem{}
	s.pool, err = pgxpool.NewWithConfig(ctx, cfg)
	if err != nil {
		return nil, err
	}
	migrator, err := rivermigrate.New(riverpgxv5.New(s.pool), nil)
	if err != nil {
		return nil, err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, err
	}
	s.producer, err = river.NewClient(riverpgxv5.New(s.pool), &river.Config{Logger: riverLogger()})
	return s, err
}

// riverLogger takes the place of River's own, which writes its warnings between the replies on standard output.
func riverLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (s *riverSystem) reset(ctx context.Context, _ *request) (string, error) {
	if _, err := s.pool.Exec(ctx, "TRUNCATE river_job"); err != nil {
		return "", err
	}
	var version string
	var durable bool
	err := s.pool.QueryRow(ctx, `SELECT split_part(current_setting('server_version'), ' ', 1),
		current_setting('fsync') = 'on' AND current_setting('synchronous_commit') = 'on'`).Scan(&version, &durable)
	if err == nil && !durable {
		err = errors.New("the server must have fsync and synchronous_commit on")
	}
	return fmt.Sprintf("River %s on PostgreSQL %s", moduleVersion("github.com/riverqueue/river"), version), err
}

func (s *riverSystem) enqueue(ctx context.Context, p payload) error {
	_, err := s.producer.Insert(ctx, riverArgs{p.text, p.document}, nil)
	return err
}

func (s *riverSystem) enqueueMany(ctx context.Context, payloads []payload) error {
	jobs := make([]river.InsertManyParams, len(payloads))
	for i, p := range payloads {
		jobs[i].Args = riverArgs{p.text, p.document}
	}
	_, err := s.producer.InsertManyFast(ctx, jobs)
	return err
}

func (*riverSystem) bulkSizes() (jobsPerCall, callers int) { return riverBatch, riverInserters }

func (s *riverSystem) work(ctx context.Context, handlers int, handle func(string)) (func() error, error) {
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, job *river.Job[riverArgs]) error {
		handle(job.Args.Payload)
		return nil
	}))
	client, err := river.NewClient(riverpgxv5.New(s.pool), &river.Config{
		FetchCooldown: river.FetchCooldownMin, FetchPollInterval: riverPoll, Workers: workers, Logger: riverLogger(),
		PollOnly: handlers == 1, // each of the many small workers would otherwise keep a connection
		Queues:   map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: handlers}},
	})
	if err != nil {
		return nil, err
	}
	if handlers == 1 {
		return func() error { return client.Stop(ctx) }, client.Start(ctx)
	}
	idle := s.producer
	s.producer = client
	return func() error {
		s.producer = idle
		return client.Stop(ctx)
	}, client.Start(ctx)
}

// unfinished also refreshes the statistics of a filled table, as autovacuum would have in a long-lived database.
func (s *riverSystem) unfinished(ctx context.Context) (n int, err error) {
	var available int
	err = s.pool.QueryRow(ctx, `SELECT count(*), count(*) FILTER (WHERE state = 'available')
		FROM river_job WHERE state <> 'completed'`).Scan(&n, &available)
	if err == nil && available > 0 {
		_, err = s.pool.Exec(ctx, "ANALYZE river_job")
	}
	return n, err
}
