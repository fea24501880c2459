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
	return client.Work(ctx, settings, p.handlers(c.Queue, c.Tasks)...)
}

func (p *program) handlers(queue string, tasks []string) []holdfast.Handler {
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
		"remote": holdfast.NewTask[valueArgs, any](queue, "remote").Handle(p.remote),
	}
	for _, name := range []string{"crash", "hang", "busy", "pause", "steps"} {
		all[name] = holdfast.NewTask[loadArgs, any](queue, name).Handle(p.load)
	}
	var handlers []holdfast.Handler
	for _, task := range tasks {
		handlers = append(handlers, all[task])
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

// remote executes the suite's commands for one run.
func (p *program) remote(ctx context.Context, job *holdfast.Job, args valueArgs) (any, error) {
	commands := make(chan *command, 100)
	p.mu.Lock()
	run := len(p.runs) + 1
	p.runs[run] = commands
	p.mu.Unlock()
	p.print(object{"event": "run", "run": run, "seq": job.Seq, "attempt": job.Attempt, "value": args.Value})
	for {
		c := <-commands
		switch c.Do {
		case "return", "fail", "permanent", "snooze", "panic", "await_stop":
			if c.Do == "await_stop" {
				<-ctx.Done()
			}
			p.reply(c, nil, nil)
			return c.end(ctx)
		}
		value, err := c.act(ctx, job)
		if p.reply(c, value, err); err != nil && !c.Catch {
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
	case c.RetryMS != nil:
		return nil, holdfast.RetryAfter(err, c.RetryMS.duration())
	default:
		return nil, err
	}
}

func (c *command) act(ctx context.Context, job *holdfast.Job) (any, error) {
	switch c.Do {
	case "step":
		ran := false
		value, err := holdfast.Step(ctx, job, c.Name, func() (any, error) {
			ran = true
			return c.value(), nil
		})
		return object{"ran": ran, "value": value}, err
	case "sleep":
		return nil, holdfast.Sleep(ctx, job, c.Name, c.MS.duration())
	case "wait_for":
		value, received, err := holdfast.WaitFor[json.RawMessage](ctx, job, c.Name, c.MS.duration())
		return object{"received": received, "value": value}, err
	case "map":
		return holdfast.Map(ctx, job, c.Name, newRawTask(job.Queue, c.Task), c.Items)
	case "progress":
		return nil, job.SetProgress(c.Text)
	case "block":
		<-time.After(c.MS.duration())
		return nil, nil
	}
	return nil, fmt.Errorf("unknown action %q", c.Do)
}
