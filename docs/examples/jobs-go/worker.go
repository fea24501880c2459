package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// errPermanent marks a failure that no retry can fix.
var errPermanent = errors.New("permanent failure")

// work runs up to concurrency jobs at a time until ctx ends. It returns when the running jobs have finished.
func work(ctx context.Context, consumer jetstream.Consumer, concurrency int, handle func(jetstream.Msg) error) error {
	ackWait := consumer.CachedInfo().Config.AckWait
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for range concurrency {
		// Consume calls its handler for one job at a time. A job that it prefetched would count as running, and its
		// lease could expire while it waits.
		loop, err := consumer.Consume(func(job jetstream.Msg) { runJob(job, ackWait, handle) }, jetstream.PullMaxMessages(1))
		if err != nil {
			return err
		}
		closed := loop.Closed()
		running.Go(func() { <-closed })
		context.AfterFunc(ctx, loop.Drain)
	}
	<-ctx.Done()
	return nil
}

// runJob keeps the lease of a job while handle runs, and reports the result.
func runJob(job jetstream.Msg, ackWait time.Duration, handle func(jetstream.Msg) error) {
	result := make(chan error, 1)
	go func() { result <- handle(job) }()
	renew := time.NewTicker(ackWait / 3)
	defer renew.Stop()
	for {
		select {
		case <-renew.C:
			warn(job.InProgress())
		case err := <-result:
			warn(report(job, err))
			return
		}
	}
}

func report(job jetstream.Msg, result error) error {
	switch {
	case result == nil:
		return job.Ack()
	case errors.Is(result, errPermanent):
		return job.TermWithReason(result.Error()) // moves it to the dead-letter stream
	default:
		return job.Nak() // the server chooses the delay
	}
}

// warn logs a reply that could not be sent. The job is delivered again when its lease expires.
func warn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "replying to a job:", err)
	}
}
