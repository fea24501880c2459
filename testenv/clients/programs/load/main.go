package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	switch {
	case len(args) == 3 && args[0] == "produce":
		rate, err := strconv.Atoi(args[2])
		if err != nil || rate < 1 {
			return fmt.Errorf("the rate %q is not a positive number", args[2])
		}
		every := time.Duration(jobsPerTick*len(strings.Split(args[1], ","))) * time.Second / time.Duration(rate)
		return onEachNode(ctx, args[1], func(ctx context.Context, c *holdfast.Client) error {
			return produce(ctx, c, every)
		})
	case len(args) == 2 && args[0] == "work":
		return onEachNode(ctx, args[1], work)
	case len(args) == 2 && args[0] == "freeze":
		return withClient(args[1], func(c *holdfast.Client) error { return workAndFreeze(ctx, c) })
	case len(args) == 2 && args[0] == "routine":
		return withClient(args[1], func(c *holdfast.Client) error { return routine(ctx, c) })
	}
	return errors.New("want the arguments `produce URLS RATE`, `work URLS`, `freeze URLS` or `routine URLS`")
}

// withClient connects with the options that the library's README advises.
func withClient(urls string, f func(*holdfast.Client) error, options ...nats.Option) error {
	nc, err := nats.Connect(urls, append(options, nats.IgnoreDiscoveredServers(), nats.RetryOnFailedConnect(true),
		nats.MaxReconnects(-1), nats.PingInterval(5*time.Second), nats.ReconnectBufSize(-1))...)
	if err != nil {
		return err
	}
	defer nc.Close()
	return f(holdfast.New(nc))
}

// onEachNode calls f with one client per node. A client moves to another node when its own fails.
func onEachNode(ctx context.Context, urls string, f func(context.Context, *holdfast.Client) error) error {
	g, ctx := errgroup.WithContext(ctx)
	nodes := strings.Split(urls, ",")
	for i := range nodes {
		g.Go(func() error {
			order := strings.Join(slices.Concat(nodes[i:], nodes[:i]), ",")
			return withClient(order, func(c *holdfast.Client) error { return f(ctx, c) }, nats.DontRandomize())
		})
	}
	return g.Wait()
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// routine runs one job at a time, and writes the lines that routine.StartLibrary reads.
func routine(ctx context.Context, c *holdfast.Client) error {
	fmt.Fprintln(os.Stderr, "Waiting for jobs")
	return c.Work(ctx, holdfast.Worker{Concurrency: 1}, holdfast.NewTask[string, any]("JOBS", "run").Handle(
		func(ctx context.Context, job *holdfast.Job, args string) (any, error) {
			var id, millis int
			if _, err := fmt.Sscanf(args, "job %d %d", &id, &millis); err != nil {
				return nil, err
			}
			fmt.Fprintln(os.Stderr, "started", id, job.Attempt)
			err := pause(ctx, time.Duration(millis)*time.Millisecond)
			if err == nil {
				fmt.Fprintln(os.Stderr, "finished", id, job.Attempt)
			}
			return nil, err
		}))
}
