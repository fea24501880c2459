package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A jobMix is one row of the throughput table.
type jobMix struct {
	title    string
	subjects int
	stored   bool // the jobs are published before the measurement
	headers  func(i int) []string
	records  int  // the limit of the history stream, or 0 for none
	result   bool // an ack carries the job's payload as its result
}

func jobMixes() []jobMix {
	none := func(int) []string { return nil }
	many := func(i int) []string {
		return []string{
			"Holdfast-Priority", strconv.Itoa(i / 7 % 10), "Holdfast-Tenant", strconv.Itoa(i % 100),
			"Holdfast-Key", strconv.Itoa(i % 1000),
		}
	}
	return []jobMix{
		{title: "publish + consume + ack", subjects: jobSubjects, headers: none},
		{title: "publish + consume + ack on one subject", subjects: 1, headers: none},
		{title: "consume + ack of stored jobs", subjects: jobSubjects, stored: true, headers: none},
		{
			title:    "publish + consume + ack with 10 priorities, 100 tenants and 1,000 keys",
			subjects: jobSubjects, headers: many,
		},
	}
}

// throughput compares a job queue with plain work queues, which store the same headers without acting on them.
func (r *jobsRun) throughput(ctx context.Context) (*table, error) {
	results := &table{head: []string{
		"Jobs/s, batched pulls", "Job queue", "Plain work queue", "JetStream always", "to plain", "to JetStream",
		"CPU s per million: job queue / plain / JetStream",
	}}
	return results, r.with(ctx, holdfast, func(ours *queue) error {
		return r.with(ctx, streamAlways, func(theirs *queue) error {
			for _, mix := range jobMixes() {
				row, err := r.compareMix(ctx, mix, ours, theirs)
				if err != nil {
					return fmt.Errorf("%s: %w", mix.title, err)
				}
				results.add(row...)
			}
			return nil
		})
	})
}

func (r *jobsRun) compareMix(ctx context.Context, mix jobMix, ours, theirs *queue) ([]string, error) {
	sides := []struct {
		title     string
		q         *queue
		metadata  map[string]string
		rate, cpu series
	}{
		{"job queue", ours, jobQueueMetadata(), series{}, series{}},
		{"plain work queue", ours, nil, series{}, series{}},
		{streamAlways.title(), theirs, nil, series{}, series{}},
	}
	for round := range r.c.Rounds {
		for turn := range sides {
			s := &sides[(turn+round)%len(sides)]
			rate, cpu, err := s.q.runMix(ctx, mix, s.metadata, r.c.Jobs)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", s.title, err)
			}
			s.rate[round], s.cpu[round] = rate, cpu
			r.say("round %d, %-16s %s: %s/s, %s CPU s/1M", round+1, s.title, mix.title, number(rate), number(cpu))
		}
	}
	jobs, plain, js := &sides[0], &sides[1], &sides[2]
	cpu := func(s series) string { return number(s.spread().median) }
	return []string{
		mix.title, value(jobs.rate.spread()), value(plain.rate.spread()), value(js.rate.spread()),
		ratio(jobs.rate.ratioTo(plain.rate), noiseLow, noiseHigh), ratio(jobs.rate.ratioTo(js.rate), noiseLow, noiseHigh),
		cpu(jobs.cpu) + " / " + cpu(plain.cpu) + " / " + cpu(js.cpu),
	}, nil
}

// runMix passes n jobs through a new queue, to two workers that call Consume with its defaults.
func (q *queue) runMix(ctx context.Context, mix jobMix, metadata map[string]string, n int) (rate, cpu float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	if err := q.create(ctx, metadata, jetstream.ConsumerConfig{}); err != nil {
		return 0, 0, err
	}
	if mix.records > 0 {
		if err := q.createHistory(ctx, mix.records); err != nil {
			return 0, 0, err
		}
	}
	ack := jetstream.Msg.Ack
	if mix.result {
		ack = func(m jetstream.Msg) error {
			return q.workers.Conn().Publish(m.Reply(), append([]byte("+ACK "), m.Data()...))
		}
	}
	job := func(i int) *nats.Msg { return newJob(i%mix.subjects, time.Now(), mix.headers(i)...) }
	left := n
	if mix.stored {
		if err := errors.Join(q.publish(ctx, n, job), rest(ctx, q.system.pids)); err != nil {
			return 0, 0, err
		}
		left = 0
	}
	return q.cost(n, func() error {
		var received atomic.Int64
		all := make(chan struct{})
		for range 2 {
			worker, err := q.consumer.Consume(func(m jetstream.Msg) {
				if _ = ack(m); received.Add(1) == int64(n) { // awaitStored notices a lost ack
					close(all)
				}
			})
			if err != nil {
				return err
			}
			defer worker.Stop() //nolint:gocritic // both workers run until the function returns
		}
		if err := q.publish(ctx, left, job); err != nil {
			return err
		}
		select {
		case <-all:
			return q.awaitStored(ctx, 0)
		case <-ctx.Done():
			return fmt.Errorf("%d of %d jobs arrived: %w", received.Load(), n, ctx.Err())
		}
	})
}
