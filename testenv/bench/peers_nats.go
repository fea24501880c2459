package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const jobHistoryStream = jobStream + "_HISTORY"

// A holdfastClient creates, counts and deletes the queue of a load generator, which does the other steps.
type holdfastClient struct {
	q    *queue
	load jobClient
	ran  int // jobs, since the queue was opened
}

func (c *holdfastClient) do(ctx context.Context, s step) (res stepResult, err error) {
	switch s.Op {
	case opOpen:
		if err := c.q.declare(ctx); err != nil {
			return res, err
		}
		c.ran, s.URL = 0, c.q.workers.Conn().ConnectedUrl()
	case opCount:
		info, err := c.q.stream.Info(ctx)
		if err != nil {
			return res, err
		}
		return stepResult{Jobs: int(info.State.Msgs)}, nil
	default:
	}
	res, err = c.load(ctx, s)
	if err == nil && s.Op == opClose {
		err = errors.Join(c.q.checkRecords(ctx, c.ran), c.q.publisher.DeleteStream(ctx, jobStream))
	}
	if s.Op == opRun || s.Op == opLatency || s.Op == opFlow {
		c.ran += res.Jobs
	}
	return res, err
}

// declare creates a default queue with the request that the libraries send, and connects to its leader.
func (q *queue) declare(ctx context.Context) (err error) {
	var reply struct{ Error *jetstream.APIError }
	if err := q.request(ctx, jsapi.VerbJobDeclare, struct{}{}, &reply); err != nil {
		return err
	}
	if reply.Error != nil {
		return fmt.Errorf("declaring the queue: %w", reply.Error)
	}
	q.stream, err = q.publisher.Stream(ctx, jobStream)
	if err != nil {
		return err
	}
	if err := q.connectToLeader(ctx); err != nil {
		return err
	}
	q.consumer, err = q.workers.Consumer(ctx, jobStream, jobConsumer)
	return err
}

// A stockClient stores and runs a backlog with stock nats.go.
type stockClient struct {
	q        *queue
	handlers []jetstream.ConsumeContext
}

func (c *stockClient) do(ctx context.Context, s step) (res stepResult, err error) {
	switch s.Op {
	case opOpen, opClose:
		for _, handler := range c.handlers {
			handler.Stop()
		}
		c.handlers = nil
	case opBulk:
		err = c.q.publish(ctx, s.Jobs, func(int) *nats.Msg { return plainJob(0) }) // the peers have one kind of job too
	case opRun:
		err = c.run(ctx, &s)
	default:
		err = fmt.Errorf("the stock client does not support %s", s.Op)
	}
	return stepResult{Jobs: s.Jobs}, err
}

// run starts handlers that each pull one job at a time, and waits until all jobs have run.
func (c *stockClient) run(ctx context.Context, s *step) error {
	ran := newCountdown(s.Jobs)
	for range s.Parallel {
		handler, err := c.q.consumer.Consume(func(m jetstream.Msg) {
			ran.add()
			_ = m.Ack() // awaitDrained notices a lost ack
		}, jetstream.PullMaxMessages(1))
		if err != nil {
			return err
		}
		c.handlers = append(c.handlers, handler)
	}
	return c.q.awaitDrained(ctx, ran)
}

func (q *queue) request(ctx context.Context, verb jsapi.Verb, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	m, err := q.workers.Conn().RequestWithContext(ctx, jsapi.JobSubject(jsapi.DefaultPrefix, verb, jobStream), body)
	if err != nil {
		return err
	}
	return json.Unmarshal(m.Data, response)
}

// checkRecords returns an error unless n records were written. It then deletes the history stream.
func (q *queue) checkRecords(ctx context.Context, n int) error {
	history, err := q.publisher.Stream(ctx, jobHistoryStream)
	if err != nil {
		return err
	}
	if written := history.CachedInfo().State.LastSeq; written != uint64(n) {
		return fmt.Errorf("%d jobs left %d records", n, written)
	}
	return q.publisher.DeleteStream(ctx, jobHistoryStream)
}

// A countdown counts the jobs that have yet to run.
type countdown struct {
	left atomic.Int64
	done chan struct{}
}

func newCountdown(n int) *countdown {
	c := &countdown{done: make(chan struct{})}
	c.left.Store(int64(n))
	return c
}

func (c *countdown) add() {
	if c.left.Add(-1) == 0 {
		close(c.done)
	}
}

// awaitDrained waits until all jobs have run and the queue is empty. It polls often, because it ends a measurement.
func (q *queue) awaitDrained(ctx context.Context, ran *countdown) error {
	select {
	case <-ran.done:
	case <-ctx.Done():
		return fmt.Errorf("%d jobs did not run: %w", ran.left.Load(), context.Cause(ctx))
	}
	for {
		info, err := q.stream.Info(ctx)
		if err != nil || info.State.Msgs == 0 {
			return err
		}
		if err := delay(ctx, time.Millisecond); err != nil {
			return fmt.Errorf("%d jobs are left in the queue: %w", info.State.Msgs, err)
		}
	}
}
