package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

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
	if res, err = c.load(ctx, s); err == nil && s.Op == opClose {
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
	if q.stream, err = q.publisher.Stream(ctx, jobStream); err != nil {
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
