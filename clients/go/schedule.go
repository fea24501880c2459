package holdfast

import (
	"context"
	"errors"
)

// A Schedule defines when a job is repeated.
type Schedule struct {
	// Name is unique within the queue and the tenant of the jobs.
	Name string
	// Pattern is a cron pattern such as "0 8 * * *", or "@every 90s", "@hourly", "@daily" and the like.
	Pattern string
	// TimeZone is an IANA name such as "Europe/Berlin". The default is UTC.
	TimeZone string
	// Overlap enqueues a job even if the schedule's previous one has not ended. By default, that firing is skipped.
	Overlap bool
}

// Schedule makes the server enqueue a job at each firing of s. Call it at every start of the application: an unchanged
// schedule stays as it is, and fires once however many processes declare it.
func (t *Task[A, R]) Schedule(ctx context.Context, c *Client, s Schedule, args A, options ...Option) error {
	job := &Request{}
	t.prepareJob(c, job, &args, options)
	if job.err != nil {
		return job.err
	}
	c.localQueue(job.Queue).addSchedule(s.Name)
	info, err := c.declareQueue(ctx, job.Queue, apiRequest{})
	if err != nil {
		return err
	}
	c.assignSubjects(ctx, []*Request{job})
	if job.err != nil {
		return job.err
	}
	if !info.storesSubject(job.subject) {
		return info.errWrongSubject(job.Queue, job.subject)
	}
	return c.callAPI(ctx, "SCHEDULE", job.Queue, &apiRequest{
		Name: s.Name, Pattern: s.Pattern, TimeZone: s.TimeZone, Overlap: s.Overlap,
		Subject: job.subject, Headers: job.headers.asMap(), Data: job.Args,
	}, new(struct{}))
}

// Unschedule removes the schedule with this name from the task's queue, if there is one. Its jobs stay.
//
// If the task has a default [Tenant], it removes that tenant's schedule. Otherwise it is rejected if several tenants have
// the name; see [Task.UnscheduleFor].
func (t *Task[A, R]) Unschedule(ctx context.Context, c *Client, name string) error {
	return t.unschedule(ctx, c, &apiRequest{Name: name, Tenant: t.template.Header(hdrTenant)})
}

// UnscheduleFor is [Task.Unschedule] for the schedule of a tenant. An empty tenant stands for the schedule without one.
func (t *Task[A, R]) UnscheduleFor(ctx context.Context, c *Client, name, tenant string) error {
	return t.unschedule(ctx, c, &apiRequest{Name: name, Tenant: tenant, withoutTenant: tenant == ""})
}

func (t *Task[A, R]) unschedule(ctx context.Context, c *Client, request *apiRequest) error {
	if t.template.err != nil {
		return t.template.err
	}
	request.Action = "delete"
	err := c.callAPI(ctx, "SCHEDULE", t.template.Queue, request, nil)
	if errors.Is(err, ErrUnknownJob) || errors.Is(err, ErrNoQueue) {
		return nil
	}
	return err
}
