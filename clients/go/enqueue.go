package holdfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// A Request is a job that is about to be enqueued, as [Middleware] sees it.
type Request struct {
	// Queue and Task must not be changed.
	Queue, Task string
	Args        json.RawMessage

	subject         string
	tenant          string // set by assignSubjects, which may remove it from the headers
	headers         headers
	onFailure       *Request // the template of the failure task
	message         *carriedMessage
	seq             uint64
	queueID         string
	duplicate       bool
	tenantInSubject bool
	resumed         bool // a child of a map that an earlier run has begun
	err             error
}

// Header returns the value of a header, or "".
func (r *Request) Header(name string) string { return r.headers.get(name) }

// SetHeader sets a header, which the handler reads with [Job.Header].
func (r *Request) SetHeader(name, value string) { r.headers = r.headers.with(name, value) }

// Enqueue stores a job durably. It retries through leader changes and overload for the time of [WithRequestTimeout], and
// stores the job once.
//
// If the job is a duplicate by its [ID] or [Unique] name, there is no error, and the Ref is that of the stored job. If a
// job of another task has the ID, the error matches [ErrIDTaken].
//
// In a handler, pass its context, so that a job for the handler's own tenant can pass that tenant's limit.
func (t *Task[A, R]) Enqueue(ctx context.Context, c *Client, args A, options ...Option) (*Ref[A, R], error) {
	job := &Request{}
	t.prepareJob(c, job, &args, options)
	if err := c.submitJobs(ctx, []*Request{job}, c.storeJobs); err != nil {
		return nil, err
	}
	return &Ref[A, R]{Seq: job.seq, Duplicate: job.duplicate, client: c, task: t, bound: job.origin()}, nil
}

// An Item is one job of [Task.EnqueueMany].
type Item[A any] struct {
	Args    A
	Options []Option
}

// An Outcome is the result of enqueuing one [Item]: the stored job, or the error.
type Outcome[A, R any] struct {
	Job *Ref[A, R]
	Err error
}

// EnqueueMany stores any number of jobs, much faster than a loop of Enqueue. The options apply to all of them. Jobs with
// the same [Key] keep their order.
//
// It always returns one outcome per item, because a job that fails does not affect the others. The error is nil if
// all succeeded, and otherwise wraps the first failure.
func (t *Task[A, R]) EnqueueMany(
	ctx context.Context, c *Client, items []Item[A], options ...Option,
) ([]Outcome[A, R], error) {
	jobs := newRequests(len(items))
	for i := range items {
		t.prepareJob(c, jobs[i], &items[i].Args, options, items[i].Options)
	}
	err := c.submitJobs(ctx, jobs, c.storeJobs)
	outcomes, refs := make([]Outcome[A, R], len(jobs)), make([]Ref[A, R], len(jobs))
	for i, job := range jobs {
		outcomes[i].Err = job.err
		if job.err == nil {
			refs[i] = Ref[A, R]{Seq: job.seq, Duplicate: job.duplicate, client: c, task: t, bound: job.origin()}
			outcomes[i].Job = &refs[i]
		}
	}
	return outcomes, err
}

// newRequests returns empty requests that share one allocation.
func newRequests(count int) []*Request {
	memory, jobs := make([]Request, count), make([]*Request, count)
	for i := range jobs {
		jobs[i] = &memory[i]
	}
	return jobs
}

// An OutboxRow has the columns subject, headers and payload_text of the table that "holdfast outbox" relays.
type OutboxRow struct{ Subject, Headers, PayloadText string }

// OutboxRow returns a job as a row for the application's own INSERT. The job then exists exactly if that transaction
// commits.
func (t *Task[A, R]) OutboxRow(ctx context.Context, c *Client, args A, options ...Option) (OutboxRow, error) {
	job := &Request{}
	t.prepareJob(c, job, &args, options)
	if err := c.submitJobs(ctx, []*Request{job}, func(context.Context, []*Request) {}); err != nil {
		return OutboxRow{}, err
	}
	if !job.tenantInSubject && strings.Contains(job.Task, ".") && c.mayHaveTenantToken(job.Queue) {
		job.SetHeader(hdrNoTenant, "true")
	}
	object, err := json.Marshal(job.headers.asMap())
	return OutboxRow{Subject: job.subject, Headers: string(object), PayloadText: string(job.Args)}, err
}

var errNotSubmitted = errors.New("holdfast: middleware did not pass the job on")

// submitJobs passes the valid jobs through the middleware, and then to store. It sets the err field of each job that fails.
func (c *Client) submitJobs(ctx context.Context, jobs []*Request, store func(context.Context, []*Request)) error {
	valid := withoutFailed(jobs)
	if len(valid) == 0 {
		return firstFailure(jobs)
	}
	submitted := false
	err := runMiddleware(ctx, c.middleware, enqueueHook, valid, func(ctx context.Context) error {
		if submitted {
			return errors.New("holdfast: middleware passed the same jobs on twice")
		}
		submitted = true
		c.assignSubjects(ctx, valid)
		store(ctx, withoutFailed(valid))
		return firstFailure(jobs)
	})
	if !submitted {
		failAll(valid, cmp.Or(err, errNotSubmitted))
	}
	if err != nil {
		return err
	}
	return firstFailure(jobs)
}

// assignSubjects validates the jobs' headers. If the queue has a tenant token, it moves each tenant into the job's subject.
func (c *Client) assignSubjects(ctx context.Context, jobs []*Request) {
	for _, job := range jobs {
		job.err = job.headers.validate()
		job.tenant = job.Header(hdrTenant)
	}
	jobs = withoutFailed(jobs)
	if len(jobs) == 0 {
		return
	}
	token, err := c.tenantToken(ctx, jobs)
	if err != nil {
		failAll(jobs, transport.WithConsequence(err, transport.JobNotStored))
	} else if token != 0 {
		for _, job := range jobs {
			job.subject, job.err = insertTenant(job.subject, job.tenant, token)
			job.headers = job.headers.without(hdrTenant)
			job.tenantInSubject = true
		}
	}
}

// storeJobs publishes jobs. Those with the same subject keep their order, and different subjects are published concurrently.
func (c *Client) storeJobs(ctx context.Context, jobs []*Request) {
	if len(jobs) == 0 {
		return
	}
	markFromHandler(ctx, jobs)
	if !slices.ContainsFunc(jobs, func(job *Request) bool { return job.subject != jobs[0].subject }) {
		c.backend.publish(ctx, jobs)
		return
	}
	subjects := map[string][]*Request{}
	for _, job := range jobs {
		subjects[job.subject] = append(subjects[job.subject], job)
	}
	// If the server stops answering, the remaining subjects do not each wait for it.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	slots := make(chan struct{}, maxSubjects)
	for _, group := range subjects {
		slots <- struct{}{}
		go func() {
			defer func() { <-slots }()
			c.backend.publish(ctx, group)
			if errors.Is(group[0].err, ErrUnconfirmed) {
				cancel(group[0].err)
			}
		}()
	}
	for range maxSubjects {
		slots <- struct{}{}
	}
}

// markFromHandler lets jobs pass their tenant's limit if ctx is that of a running job of the same tenant, which could
// otherwise never finish.
func markFromHandler(ctx context.Context, jobs []*Request) {
	caller, _ := ctx.Value(callerKey{}).(*Job)
	if caller == nil || caller.Tenant == "" || caller.lease.Ended.Load() {
		return
	}
	for _, job := range jobs {
		if job.tenant == caller.Tenant {
			job.SetHeader(hdrFromHandler, "true")
		}
	}
}

// callerKey finds the Job in the context of a handler.
type callerKey struct{}

// seqOfCaller returns the sequence of the running job of a queue whose context ctx is, or 0.
func seqOfCaller(ctx context.Context, queue string) uint64 {
	if caller, _ := ctx.Value(callerKey{}).(*Job); caller != nil && caller.Queue == queue && !caller.lease.Ended.Load() {
		return caller.Seq
	}
	return 0
}

// maxSubjects is how many subjects of one call are published at once.
const maxSubjects = 32

func hasFailed(job *Request) bool { return job.err != nil }

func withoutFailed(jobs []*Request) []*Request {
	if !slices.ContainsFunc(jobs, hasFailed) {
		return jobs
	}
	return slices.DeleteFunc(slices.Clone(jobs), hasFailed)
}

func failAll(jobs []*Request, err error) {
	for _, job := range jobs {
		job.err = err
	}
}

// firstFailure returns the error of a whole call: that of its first failed job, with the number of failures. It matches
// [ErrNotStored] only if none of the jobs may be stored.
func firstFailure(jobs []*Request) error {
	first := slices.IndexFunc(jobs, hasFailed)
	switch {
	case first < 0:
		return nil
	case len(jobs) == 1:
		return jobs[0].err
	}
	err := jobs[first].err
	mayBeStored := func(job *Request) bool { return !errors.Is(job.err, ErrNotStored) }
	if errors.Is(err, ErrNotStored) && slices.ContainsFunc(jobs, mayBeStored) {
		err = transport.WithConsequence(err, transport.SomeMayBeStored)
	}
	count := len(jobs) - len(withoutFailed(jobs))
	return fmt.Errorf("%d of %d jobs failed; item %d: %w", count, len(jobs), first, err)
}
