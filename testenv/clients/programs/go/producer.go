package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

type (
	rawTask = holdfast.Task[json.RawMessage, json.RawMessage]
	rawRef  = holdfast.Ref[json.RawMessage, json.RawMessage]
)

func newRawTask(queue, name string) *rawTask {
	return holdfast.NewTask[json.RawMessage, json.RawMessage](queue, name)
}

type options struct {
	Priority                any // a name or a number
	ID, Key, Unique, Tenant *string
	At                      *time.Time
	MaxAttempts             *int    `json:"max_attempts"`
	Delay                   *millis `json:"delay_ms"`
	Timeout                 *millis `json:"timeout_ms"`
	TTL                     *millis `json:"ttl_ms"`
	Backoff                 *millis `json:"backoff_ms"`
	ReuseID                 bool    `json:"reuse_id"`
	RunOnFailure            bool    `json:"run_on_failure"`
	Batches, After          []string
	Labels                  holdfast.Labels
	Debounce                *debounce
	Message                 *message
}

type message struct {
	Topic string
	Value json.RawMessage
}

type debounce struct {
	Name  string
	Delay millis `json:"delay_ms"`
	Max   millis `json:"max_ms"`
}

func add[T any](list *[]holdfast.Option, value *T, option func(T) holdfast.Option) {
	if value != nil {
		*list = append(*list, option(*value))
	}
}

func (o *options) list() []holdfast.Option {
	list := []holdfast.Option{holdfast.Batch(o.Batches...), holdfast.After(o.After...), o.Labels}
	add(&list, o.ID, holdfast.ID)
	add(&list, o.Key, holdfast.Key)
	add(&list, o.Unique, holdfast.Unique)
	add(&list, o.Tenant, holdfast.Tenant)
	add(&list, o.At, holdfast.At)
	add(&list, o.MaxAttempts, holdfast.MaxAttempts)
	add(&list, o.Delay, func(m millis) holdfast.Option { return holdfast.Delay(m.duration()) })
	add(&list, o.Timeout, func(m millis) holdfast.Option { return holdfast.Timeout(m.duration()) })
	add(&list, o.TTL, func(m millis) holdfast.Option { return holdfast.TTL(m.duration()) })
	add(&list, o.Backoff, func(m millis) holdfast.Option { return holdfast.Backoff(m.duration(), 0) })
	add(&list, o.Message, func(m message) holdfast.Option { return holdfast.Message(m.Topic, m.Value) })
	add(&list, o.Debounce, func(d debounce) holdfast.Option {
		return holdfast.Debounce(d.Name, d.Delay.duration(), d.Max.duration())
	})
	switch priority := o.Priority.(type) {
	case float64:
		list = append(list, holdfast.Priority(priority))
	case string:
		list = append(list, map[string]holdfast.Priority{
			"low": holdfast.PriorityLow, "normal": holdfast.PriorityNormal, "high": holdfast.PriorityHigh,
			"urgent": holdfast.PriorityUrgent,
		}[priority])
	}
	if o.ReuseID {
		list = append(list, holdfast.ReuseID())
	}
	if o.RunOnFailure {
		list = append(list, holdfast.RunOnFailure())
	}
	return list
}

func (p *program) execute(ctx context.Context, c *command) (any, error) {
	if c.Do == "drain" {
		return p.drain(ctx, c)
	}
	client, err := p.client(c)
	if err != nil {
		return nil, err
	}
	task := newRawTask(c.Queue, c.Task)
	switch c.Do {
	case "enqueue":
		if c.Invalid {
			return holdfast.NewTask[object, any](c.Queue, c.Task).Enqueue(ctx, client, object{"value": math.NaN()})
		}
		job, err := task.Enqueue(ctx, client, c.Args, c.Options.list()...)
		return p.keep(c, job), err
	case "enqueue_many":
		return enqueueMany(ctx, client, task, c)
	case "fan_out":
		afterAll, err := newRawTask(c.Queue, "echo").FanOut(ctx, client, c.Items)
		if err != nil {
			return nil, err
		}
		job, err := newRawTask(c.Queue, "join").Enqueue(ctx, client, json.RawMessage("{}"), afterAll)
		return p.keep(c, job), err
	case "schedule":
		schedule := holdfast.Schedule{Name: c.Name, Pattern: c.Pattern, TimeZone: c.TimeZone}
		return nil, task.Schedule(ctx, client, schedule, c.Args, c.Options.list()...)
	case "asks":
		return listAsks(ctx, client, c)
	case "answer":
		return client.Answer(ctx, c.Queue, c.Ask, c.Value, c.tenantOption()...)
	case "unschedule":
		if c.Options.Tenant != nil {
			return nil, task.UnscheduleFor(ctx, client, c.Name, *c.Options.Tenant)
		}
		return nil, task.Unschedule(ctx, client, c.Name)
	case "advance":
		return nil, p.testClient(c).Advance(ctx, c.MS.duration(), p.handlers(c, c.Tasks)...)
	case "enqueued":
		return len(task.Enqueued(p.testClient(c))), nil
	case "manage":
		return manage(ctx, client, c)
	case "outbox_row":
		row, err := task.OutboxRow(ctx, client, c.Args, c.Options.list()...)
		return object{"subject": row.Subject, "headers": json.RawMessage(row.Headers), "payload_text": row.PayloadText}, err
	}
	return control(ctx, p.find(client, c), c)
}

func (p *program) keep(c *command, job *rawRef) object {
	if job == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handles[c.ID] = job
	return object{"seq": job.Seq, "duplicate": job.Duplicate}
}

func enqueueMany(ctx context.Context, client *holdfast.Client, task *rawTask, c *command) ([]object, error) {
	var items []holdfast.Item[json.RawMessage]
	for i := range c.Jobs {
		items = append(items, holdfast.Item[json.RawMessage]{Args: c.Jobs[i].Args, Options: c.Jobs[i].Options.list()})
	}
	outcomes, err := task.EnqueueMany(ctx, client, items)
	if err != nil && c.Strict {
		return nil, err
	}
	replies := []object{}
	for _, outcome := range outcomes {
		if outcome.Err != nil {
			replies = append(replies, object{"error": describe(outcome.Err)})
		} else {
			replies = append(replies, object{"seq": outcome.Job.Seq, "duplicate": outcome.Job.Duplicate})
		}
	}
	return replies, nil
}

func (p *program) find(client *holdfast.Client, c *command) *rawRef {
	switch task := newRawTask(c.Queue, "any"); {
	case c.JobID != "":
		return task.ByID(client, c.JobID, holdfast.Tenant(c.Tenant))
	case c.Handle == 0 && c.Tenant != "":
		return task.BySeqInTenant(client, c.Seq, c.Tenant)
	case c.Handle == 0:
		return task.BySeq(client, c.Seq)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.handles[c.Handle]
}

func describeJob(info *holdfast.Info[json.RawMessage, json.RawMessage]) object {
	steps := []string{}
	for _, step := range info.Steps {
		steps = append(steps, step.Name)
	}
	value := object{"seq": info.Seq, "state": info.State, "attempts": info.Attempts, "steps": steps}
	if info.HeldBy == "hold" {
		value["held_by"], value["due"] = info.HeldBy, info.Due
	}
	if info.Labels != nil {
		value["labels"] = info.Labels
	}
	if info.Limit.Name != "" {
		value["limit"] = info.Limit
	}
	return value
}

func control(ctx context.Context, job *rawRef, c *command) (any, error) {
	switch c.Do {
	case "info":
		info, err := job.Info(ctx)
		if err != nil {
			return nil, err
		}
		return describeJob(info), nil
	case "result":
		return job.Result(ctx)
	case "follow":
		return follow(ctx, job, c)
	case "cancel":
		return nil, job.Cancel(ctx)
	case "erase":
		return nil, job.Erase(ctx)
	case "run_now":
		return nil, job.RunNow(ctx)
	case "end_wait":
		return nil, job.EndWait(ctx, c.Name)
	case "redrive":
		return nil, job.Redrive(ctx)
	case "retry_failed":
		return nil, job.RedriveWith(ctx, holdfast.RedriveOptions{RetryFailed: true})
	case "redrive_anew":
		return nil, job.RedriveWith(ctx, holdfast.RedriveOptions{Restart: true})
	case "signal":
		duplicate, err := job.SendSignal(ctx, c.Name, c.Value)
		return object{"duplicate": duplicate}, err
	case "send":
		var id []holdfast.Option
		add(&id, c.MessageID, holdfast.ID)
		duplicate, err := job.Send(ctx, c.Name, c.Value, id...)
		return object{"duplicate": duplicate}, err
	}
	return nil, fmt.Errorf("unknown command %q", c.Do)
}

func (p *program) drain(ctx context.Context, c *command) (any, error) {
	client := holdfast.NewTestClient(p.settings(c)...)
	job, err := newRawTask(c.Queue, c.Task).Enqueue(ctx, client.Client, c.Args)
	if err != nil {
		return nil, err
	}
	for name, value := range c.Signals {
		if err := job.Signal(ctx, name, value); err != nil {
			return nil, err
		}
	}
	if err := client.Drain(ctx, p.handlers(c, []string{"echo", "double", "join", "remote"})...); err != nil {
		return nil, err
	}
	return job.Result(ctx)
}
