package main

import (
	"context"
	"fmt"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// arguments are the field "with" of the command manage. null stands for the value that removes a limit.
type arguments map[string]any

func (a arguments) text(name string) string {
	value, given := a[name]
	if given && value == nil {
		return "unlimited"
	}
	text, _ := value.(string)
	return text
}

func (a arguments) number(name string) int {
	value, given := a[name]
	if given && value == nil {
		return -1
	}
	number, _ := value.(float64)
	return int(number)
}

func (a arguments) filter() holdfast.Filter {
	filter := holdfast.Filter{State: a.text("state"), Task: a.text("task"), Tenant: a.text("tenant")}
	_, hasTenant := a["tenant"]
	filter.AllTenants = !hasTenant
	if labels, given := a["labels"].(map[string]any); given {
		filter.Labels, filter.AllTenants = &holdfast.Labels{}, a["all_tenants"] == true
		for name, value := range labels {
			(*filter.Labels)[name] = fmt.Sprint(value)
		}
	}
	return filter
}

func manage(ctx context.Context, client *holdfast.Client, c *command) (any, error) {
	queue, with := client.Queue(c.Queue), c.With
	filter := with.filter()
	if names, given := with["of_limit"].([]any); given {
		return manageLimit(ctx, queue, names, c.Call, with)
	}
	if name, given := with["of_tenant"].(string); given {
		return manageTenant(ctx, queue.Tenant(name), c.Call, with)
	}
	switch c.Call {
	case "configure":
		return nil, configure(ctx, queue, with)
	case "pause":
		return nil, queue.Pause(ctx)
	case "resume":
		return nil, queue.Resume(ctx)
	case "concurrency":
		return nil, queue.SetConcurrency(with.number("jobs"))
	case "counts":
		n, err := queue.CountsOf(ctx, filter)
		return object{
			"blocked": n.Blocked, "waiting": n.Waiting, "delayed": n.Delayed, "ready": n.Ready, "running": n.Running,
			"dead": n.Dead, "paused": n.Paused,
		}, err
	case "jobs":
		return listJobs(ctx, queue, filter)
	case "schedules":
		return listSchedules(ctx, queue)
	case "schedule_tenants":
		return listScheduleTenants(ctx, queue)
	case "redrive":
		redriven, skipped, err := queue.RedriveMatching(ctx, filter, holdfast.RedriveOptions{})
		return object{"redriven": redriven, "skipped": skipped}, err
	case "cancel":
		return queue.Cancel(ctx, filter)
	case "purge":
		_, filter.SkipFailureTasks = with["skip_failure_tasks"]
		return queue.Purge(ctx, filter)
	case "cancel_unique":
		task := newRawTask(c.Queue, filter.Task)
		job, err := task.ByUnique(ctx, client, with.text("unique"), holdfast.Tenant(filter.Tenant))
		if err != nil {
			return nil, err
		}
		return job.Seq, job.Cancel(ctx)
	}
	return nil, fmt.Errorf("unknown call %q", c.Call)
}

func listJobs(ctx context.Context, queue *holdfast.Queue, filter holdfast.Filter) ([]object, error) {
	found := []object{}
	for job, err := range queue.Jobs(ctx, filter) {
		if err != nil {
			return nil, err
		}
		found = append(found, object{"task": job.Task, "state": job.State, "args": job.Args})
	}
	return found, nil
}

func listSchedules(ctx context.Context, queue *holdfast.Queue) ([]object, error) {
	found := []object{}
	for s, err := range queue.Schedules(ctx) {
		if err != nil {
			return nil, err
		}
		found = append(found, object{"name": s.Name, "task": s.Task, "pattern": s.Pattern, "next": len(s.Next)})
	}
	return found, nil
}

func listScheduleTenants(ctx context.Context, queue *holdfast.Queue) (tenants []string, _ error) {
	for s, err := range queue.Schedules(ctx) {
		if err != nil {
			return nil, err
		}
		tenants = append(tenants, s.Tenant)
	}
	return tenants, nil
}

func configure(ctx context.Context, queue *holdfast.Queue, with arguments) error {
	return queue.Configure(ctx, holdfast.QueueSettings{
		Rate: with.text("rate"), TenantRate: with.text("tenant_rate"), MaxRunning: with.number("max_running"),
		TenantMaxRunning: with.number("tenant_max_running"), History: millis(with.number("history_ms")).duration(),
		Burst: with.number("burst"), TenantBurst: with.number("tenant_burst"), TenantMaxJobs: with.number("tenant_max_jobs"),
		HistoryMaxRecords: with.number("history_max_records"), Service: with.text("service"),
	})
}
