package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

type valueArgs struct {
	Value json.RawMessage `json:"value"`
}

type numberArgs struct {
	Number int `json:"number"`
}

func (p *program) work(ctx context.Context, c *command) error {
	client, err := p.client(c)
	if err != nil {
		return err
	}
	if c.Health != "" {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", c.Health)
		if err != nil {
			return err
		}
		go func() { _ = http.Serve(listener, client.HealthHandler()) }() // until the program exits
	}
	settings := holdfast.Worker{Concurrency: c.Concurrency, Service: c.Service}
	if c.GraceMS != nil {
		settings.Grace = cmp.Or(c.GraceMS.duration(), -1)
	}
	return client.Work(ctx, settings, p.handlers(c, c.Tasks)...)
}

func (c *command) workflowOptions() (options []holdfast.Option) {
	if c.Version != 0 {
		options = append(options, holdfast.Version(c.Version))
	}
	if c.Children != "" {
		options = append(options, holdfast.Children(c.Children))
	}
	if c.OnReplace != "" {
		options = append(options, holdfast.OnReplace(c.OnReplace))
	}
	if c.OnUnread != "" {
		options = append(options, holdfast.OnUnread(c.OnUnread))
	}
	return options
}

func (p *program) handlers(c *command, tasks []string) (handlers []holdfast.Handler) {
	queue, declare := c.Queue, holdfast.NewTask[valueArgs, any]
	declareStream := holdfast.NewTask[streamArgs, []string]
	if c.Workflow {
		declareStream = holdfast.NewWorkflow[streamArgs, []string]
		declare = holdfast.NewWorkflow[valueArgs, any]
	}
	options := c.workflowOptions()
	if c.Defaults != nil {
		options = append(options, c.Defaults.list()...)
	}
	if undo := declare(queue, strings.TrimSuffix("undo-"+c.As, "-")); c.OnFailure {
		options, handlers = append(options, holdfast.OnFailure(undo)), append(handlers, undo.Handle(p.remote))
	}
	remote := declare(queue, cmp.Or(c.As, "remote"), options...)
	echo := holdfast.NewTask[valueArgs, json.RawMessage](queue, "echo")
	all := map[string]holdfast.Handler{
		"echo": echo.Handle(func(_ context.Context, _ *holdfast.Job, args valueArgs) (json.RawMessage, error) {
			return args.Value, nil
		}),
		"double": holdfast.NewTask[numberArgs, int](queue, "double").Handle(
			func(_ context.Context, _ *holdfast.Job, args numberArgs) (int, error) { return 2 * args.Number, nil }),
		"join": holdfast.NewTask[struct{}, []json.RawMessage](queue, "join").Handle(
			func(ctx context.Context, job *holdfast.Job, _ struct{}) ([]json.RawMessage, error) {
				return echo.Results(ctx, job)
			}),
		"remote": remote.Handle(p.remote),
		"stream": declareStream(queue, "stream").Handle(stream),
	}
	for _, name := range []string{"crash", "hang", "busy", "pause"} {
		all[name] = holdfast.NewTask[loadArgs, any](queue, name).Handle(p.load)
	}
	all["steps"] = holdfast.NewWorkflow[loadArgs, any](queue, "steps").Handle(p.load)
	for _, task := range tasks {
		handlers = append(handlers, all[task])
	}
	for _, variant := range c.Variants {
		variant.Queue = queue
		handlers = append(handlers, p.handlers(variant, []string{"remote"})...)
	}
	return handlers
}

type loadArgs struct {
	MS           millis
	Count, Bytes int
}

// load runs the tasks that strain a worker.
func (p *program) load(ctx context.Context, job *holdfast.Job, args loadArgs) (any, error) {
	switch job.Task {
	case "crash":
		return nil, syscall.Kill(os.Getpid(), syscall.SIGKILL)
	case "hang":
		select {}
	case "busy":
		p.print(object{"event": "busy", "seq": job.Seq})
	case "steps":
		value := func() (string, error) { return strings.Repeat("x", args.Bytes), nil }
		for i := range args.Count {
			if _, err := holdfast.Step(ctx, job, fmt.Sprint("step-", i), value); err != nil {
				return nil, err
			}
		}
		return args.Count, nil
	}
	<-time.After(args.MS.duration())
	return nil, nil
}

// inbox returns the commands that a run, or one of its parallel steps, has yet to execute.
func (p *program) inbox(run int) chan *command {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.runs[run] == nil {
		p.runs[run] = make(chan *command, 100)
	}
	return p.runs[run]
}

// remote executes the suite's commands for one run.
func (p *program) remote(ctx context.Context, job *holdfast.Job, args valueArgs) (any, error) {
	p.mu.Lock()
	p.lastRun++
	run := p.lastRun
	p.mu.Unlock()
	event := object{"event": "run", "run": run, "seq": job.Seq, "attempt": job.Attempt, "value": args.Value}
	event["version"], event["job_id"] = job.Version, job.ID
	if f := job.Failure; f != nil {
		event["failure"] = object{
			"id": f.ID, "state": f.State, "reason": f.Reason, "error": f.Error, "steps": f.Steps,
			"children": f.Children,
		}
	}
	p.print(event)
	return p.obey(ctx, job, run)
}

// obey executes commands in a handler or in the function of a step, until one ends it.
func (p *program) obey(ctx context.Context, job *holdfast.Job, run int) (any, error) {
	remoteStep := func(run int) (any, error) {
		p.print(object{"event": "step", "run": run})
		return p.obey(ctx, job, run)
	}
	for {
		c := <-p.inbox(run)
		switch c.Do {
		case "return", "fail", "permanent", "snooze", "panic", "await_stop":
			if c.Do == "await_stop" {
				<-ctx.Done()
			}
			p.reply(c, nil, nil)
			return c.end(ctx)
		}
		var value any
		var err error
		if c.Do == "enqueue" || c.Do == "manage" || c.Do == "result" {
			value, err = p.execute(ctx, c)
		} else {
			value, err = c.act(ctx, job, remoteStep)
		}
		p.reply(c, value, err)
		recovers := c.Recover && errors.As(err, new(*holdfast.StepFailedError))
		if err != nil && !c.Catch && !recovers {
			return nil, err
		}
	}
}

func (c *command) value() any {
	if c.Invalid {
		return make(chan int)
	}
	return c.Value
}

// end returns what the handler returns.
func (c *command) end(ctx context.Context) (any, error) {
	switch err := errors.New(c.Text); {
	case c.Do == "return":
		return c.value(), nil
	case c.Do == "await_stop":
		return nil, context.Cause(ctx)
	case c.Do == "snooze":
		return nil, holdfast.Snooze(c.MS.duration())
	case c.Do == "panic":
		panic(c.Text)
	case c.Do == "permanent":
		return nil, holdfast.Permanent(err)
	case c.Hold != "":
		return nil, c.withHold(err)
	case c.RetryMS != nil:
		return nil, holdfast.RetryAfter(err, c.RetryMS.duration())
	default:
		return nil, err
	}
}

func (c *command) withHold(err error) error {
	delay := holdfast.ParseRetryAfter(c.RetryAfter)
	if c.RetryMS != nil {
		delay = c.RetryMS.duration()
	}
	hold := map[string]func(error, time.Duration) error{
		"tenant": holdfast.HoldTenant, "limit": holdfast.HoldLimit, "queue": holdfast.HoldQueue,
	}[c.Hold]
	if c.UsesAttempt {
		return holdfast.UseAttempt(hold(err, delay))
	}
	return hold(err, delay)
}

// A remoteFunc is the function of a step that the suite controls with the next commands for a run.
type remoteFunc func(run int) (any, error)

func (c *command) runStep(ctx context.Context, job *holdfast.Job, remote remoteFunc) (value any, err error) {
	ran := false
	run := func() (any, error) {
		ran = true
		if c.Remote {
			return remote(c.Run)
		}
		return c.value(), nil
	}
	var retries []holdfast.Option
	add(&retries, c.Attempts, holdfast.MaxAttempts)
	add(&retries, c.BackoffMS, func(m millis) holdfast.Option { return holdfast.Backoff(m.duration(), 0) })
	switch {
	case c.TimeoutMS != nil:
		retries = append(retries, holdfast.Timeout(c.TimeoutMS.duration()))
		value, err = holdfast.StepContext(ctx, job, c.Name, hang, retries...)
	case retries == nil:
		value, err = holdfast.Step(ctx, job, c.Name, run)
	default:
		value, err = holdfast.StepWith(ctx, job, c.Name, run, retries...)
	}
	return object{"ran": ran, "value": value}, err
}

func (c *command) stepKey(ctx context.Context, job *holdfast.Job) (any, error) {
	return holdfast.Step(ctx, job, c.Name, func() (string, error) {
		key, err := holdfast.StepKey(ctx, job)
		if err == nil && c.Text != "" {
			err = holdfast.Permanent(errors.New(key))
		}
		return key, err
	})
}

func hang(ctx context.Context) (any, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (c *command) actInParallel(ctx context.Context, job *holdfast.Job, remoteStep remoteFunc) (any, error) {
	group := new(errgroup.Group)
	if c.Style != "settle" {
		group, ctx = errgroup.WithContext(ctx)
	}
	if c.Limit > 0 {
		group.SetLimit(c.Limit)
	}
	values := make([]any, len(c.Calls))
	for i, call := range c.Calls {
		group.Go(func() (err error) {
			values[i], err = call.act(ctx, job, remoteStep)
			return err
		})
	}
	return values, group.Wait()
}

func (c *command) actInTurn(ctx context.Context, job *holdfast.Job, remoteStep remoteFunc) error {
	for _, call := range c.Calls {
		if _, err := call.act(ctx, job, remoteStep); err != nil {
			return err
		}
	}
	return nil
}

func (c *command) actOrCompensate(ctx context.Context, job *holdfast.Job, remoteStep remoteFunc) error {
	_, failure := c.Calls[0].act(ctx, job, remoteStep)
	if errors.As(failure, new(*holdfast.StepFailedError)) {
		if _, err := c.Calls[1].act(ctx, job, remoteStep); err != nil {
			return err
		}
	}
	return failure
}

func (c *command) act(ctx context.Context, job *holdfast.Job, remoteStep remoteFunc) (any, error) {
	switch c.Do {
	case "seq":
		return nil, c.actInTurn(ctx, job, remoteStep)
	case "saga":
		return nil, c.actOrCompensate(ctx, job, remoteStep)
	case "all", "pool":
		return c.actInParallel(ctx, job, remoteStep)
	case "step":
		return c.runStep(ctx, job, remoteStep)
	case "step_key":
		return c.stepKey(ctx, job)
	case "receive":
		value, received, err := holdfast.Receive[json.RawMessage](ctx, job, c.Name, c.Topic, c.MS.duration())
		return object{"received": received, "value": value}, err
	case "receive_all":
		values, err := holdfast.ReceiveAll[json.RawMessage](ctx, job, c.Name, c.Topic, c.MS.duration())
		return append([]json.RawMessage{}, values...), err
	case "wait_any":
		event, received, err := holdfast.WaitForAny[json.RawMessage](ctx, job, c.Name, c.Of, c.MS.duration())
		if !received {
			return nil, err
		}
		return object{"name": event.Name, "value": event.Value}, nil
	case "ask":
		return c.ask(ctx, job)
	case "restart":
		return nil, newRawTask(job.Queue, job.Task).Restart(ctx, job, c.Args)
	case "sleep":
		return nil, holdfast.Sleep(ctx, job, c.Name, c.MS.duration())
	case "wait_for":
		timeout := c.MS.duration()
		if c.Forever {
			timeout = holdfast.Forever
		}
		value, received, err := holdfast.WaitFor[json.RawMessage](ctx, job, c.Name, timeout)
		return object{"received": received, "value": value}, err
	case "map":
		if unique := c.Options.Unique; unique != nil {
			return holdfast.MapWith(ctx, job, c.Name, newRawTask(job.Queue, c.Task), c.Items, holdfast.Unique(*unique))
		}
		return holdfast.MapWith(ctx, job, c.Name, newRawTask(job.Queue, c.Task), c.Items, c.Options.Labels)
	}
	return c.callJobMethod(job)
}

func (c *command) callJobMethod(job *holdfast.Job) (any, error) {
	switch c.Do {
	case "emit":
		return nil, job.Emit(c.Topic, c.value())
	case "log":
		job.Log(c.Text)
		return nil, nil
	case "attempts":
		return object{"max": job.MaxAttempts(), "last": job.LastAttempt(), "enqueued": job.Enqueued}, nil
	case "labels":
		return job.Labels(), nil
	case "scheduled_at":
		return max(job.ScheduledAt().UnixMilli(), 0), nil
	case "progress":
		return nil, job.SetProgress(c.Text)
	case "block":
		<-time.After(c.MS.duration())
		return nil, nil
	}
	return nil, fmt.Errorf("unknown action %q", c.Do)
}
