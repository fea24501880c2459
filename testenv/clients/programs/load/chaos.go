package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

const (
	queue = "LIBLOAD"
	// In each tick a producer enqueues so many plain jobs singly, as many in one call, one order and one workflow.
	plainPerCall = 4
	children     = 3
	jobsPerTick  = 2*plainPerCall + 2 + children
	// In one of burstEvery ticks it also enqueues a backlog of quick jobs with keys, which their workers lease ahead.
	burstEvery, burstSize = 20, 200
	quickKeys             = 80
)

// The argument of each task is the job's name, which is unique.
var (
	plain = holdfast.NewTask[string, string](queue, "plain")
	quick = holdfast.NewTask[string, string](queue, "quick")
	order = holdfast.NewWorkflow[string, string](queue, "order")
)

// report writes an event in one call, so that the lines of processes that append to one file are in the order of time.
func report(event, job, step string, value any) {
	_, _ = fmt.Fprintln(os.Stdout, "event", event, job, step, value)
}

// produce enqueues until ctx ends, and then completes the calls and signals that are under way.
func produce(ctx context.Context, c *holdfast.Client, every time.Duration) error {
	calls := context.WithoutCancel(ctx)
	var signals sync.WaitGroup
	defer signals.Wait()
	start := func(task *holdfast.Task[string, string], follow func(context.Context, *holdfast.Ref[string, string], string)) {
		name := rand.Text()
		var job *holdfast.Ref[string, string]
		err := untilAnswered(func() (err error) {
			job, err = task.Enqueue(calls, c, name, holdfast.ID(name))
			return err
		})
		if reportEnqueue(name, job, err); err == nil {
			signals.Go(func() { follow(calls, job, name) })
		}
	}
	for pause(ctx, every) == nil {
		var tick sync.WaitGroup
		for range plainPerCall {
			tick.Go(func() {
				name := rand.Text()
				job, err := plain.Enqueue(calls, c, name)
				reportEnqueue(name, job, err)
			})
		}
		tick.Go(func() { enqueueMany(calls, c, plain, plainPerCall) })
		if mathrand.N(burstEvery) == 0 {
			tick.Go(func() { enqueueMany(calls, c, quick, burstSize) })
		}
		tick.Go(func() { start(order, approve) })
		switch mathrand.N(4) {
		case 0:
			start(saga, cancelSome)
		case 1:
			start(race, compete)
		case 2:
			start(agent, followAgent)
		default:
			start(chat, converse)
		}
		tick.Wait()
	}
	return nil
}

func enqueueMany(ctx context.Context, c *holdfast.Client, task *holdfast.Task[string, string], count int) {
	items := make([]holdfast.Item[string], count)
	for i := range items {
		items[i].Args = rand.Text()
		if task == quick {
			items[i].Options = []holdfast.Option{holdfast.Key(fmt.Sprint("key", i%quickKeys))}
		}
	}
	outcomes, _ := task.EnqueueMany(ctx, c, items) // each outcome has its error
	for i, outcome := range outcomes {
		reportEnqueue(items[i].Args, outcome.Job, outcome.Err)
	}
}

func reportEnqueue(name string, job *holdfast.Ref[string, string], err error) {
	switch {
	case err == nil:
		report("enqueued", name, "-", job.Seq)
	case !errors.Is(err, holdfast.ErrUnconfirmed):
		report("rejected", name, "-", err)
	}
}

func untilAnswered(call func() error) error {
	for {
		if err := call(); !errors.Is(err, holdfast.ErrUnconfirmed) {
			return err
		}
	}
}

// approve signals an order, before or during its wait. A repeat may fail because the order has got the signal and ended.
func approve(ctx context.Context, job *holdfast.Ref[string, string], name string) {
	_ = pause(ctx, mathrand.N(2*time.Second)) // ctx does not end
	value := rand.Text()
	if err := untilAnswered(func() error { return job.Signal(ctx, "approval", value) }); err == nil {
		report("signalled", name, "approval", value)
	} else {
		fmt.Fprintln(os.Stderr, "signal to", name+":", err)
	}
}

func work(ctx context.Context, c *holdfast.Client) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return workQuick(ctx, c, "steady", func() {}) })
	g.Go(func() error {
		return c.Work(ctx, holdfast.Worker{}, handle(plain, runPlain), handle(order, runOrder), handle(saga, runSaga),
			undo.Handle(runUndo), handle(race, runRace), handle(chat, runChat), handle(agent, runAgent))
	})
	return g.Wait()
}

func jobName(args string) string {
	name, _, _ := strings.Cut(args, " ")
	return name
}

func handle(task *holdfast.Task[string, string], run func(context.Context, *holdfast.Job, string) error) holdfast.Handler {
	return task.Handle(func(ctx context.Context, job *holdfast.Job, args string) (string, error) {
		name := jobName(args)
		report("started", name, "-", job.Seq)
		err := run(ctx, job, args)
		if err == nil {
			report("finished", name, "-", job.Seq)
		}
		return name, err
	})
}

func runPlain(ctx context.Context, _ *holdfast.Job, _ string) error {
	return pause(ctx, mathrand.N(20*time.Millisecond))
}

// runOrder has a step before and after each kind of suspension.
func runOrder(ctx context.Context, job *holdfast.Job, name string) error {
	var parts []string
	for i := range children {
		parts = append(parts, fmt.Sprint(name, "/", i))
	}
	sleep := func() error { return holdfast.Sleep(ctx, job, "sleep", mathrand.N(time.Second)) }
	wait := func() error {
		value, _, err := holdfast.WaitFor[string](ctx, job, "approval", holdfast.Forever)
		if err == nil {
			report("received", name, "approval", value)
		}
		return err
	}
	fanOut := func() error {
		results, err := holdfast.Map(ctx, job, "parts", plain, parts)
		if err == nil && !slices.Equal(results, parts) {
			return holdfast.Permanent(fmt.Errorf("the children returned %q", results))
		}
		return err
	}
	for i, suspend := range []func() error{sleep, wait, fanOut} {
		if err := runStep(ctx, job, name, fmt.Sprint("step", i)); err != nil {
			return err
		}
		if err := suspend(); err != nil {
			return err
		}
	}
	return runStep(ctx, job, name, "last")
}

func runStep(ctx context.Context, job *holdfast.Job, name, step string) error {
	value, err := holdfast.Step(ctx, job, step, func() (string, error) {
		value := rand.Text()
		report("ran", name, step, value)
		return value, nil
	})
	if err == nil {
		report("saved", name, step, value)
	}
	return err
}
