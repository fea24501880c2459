package holdfast

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

// maxMembers is the most jobs of one fan-out.
const maxMembers = 1_000_000

// Map runs one child job of task for each item, in parallel, and returns their results in the order of the items. It
// suspends the job and returns [ErrSuspended] until all have ended. The task must be in the job's queue, and the children
// have the job's tenant.
//
// If a child is dead or cancelled, the error is a [*StepFailedError] that wraps a [*JobError]. Unless the handler recovers
// from it, one redrive of the queue's dead letters then resumes both the child and the job. The children also have the
// job's priority, unless they have their own.
func Map[A, R any](ctx context.Context, job *Job, name string, task *Task[A, R], items []A) ([]R, error) {
	if job.engine == nil {
		return nil, job.refuseCall("Map")
	}
	return MapWith(ctx, job, name, task, items)
}

func (t *Task[A, R]) prepareChildren(parent *Job, step *journalEntry, items []A, options []Option) ([]*Request, error) {
	if t.template.Queue != parent.Queue {
		return nil, permanentf("step %q maps a task of queue %s, but children must be in their parent's queue, %s",
			step.Name, t.template.Queue, parent.Queue)
	}
	setParent := optionFunc(func(child *Request) {
		child.headers = child.headers.with(hdrParent, parent.lease.AckSubject).without(hdrTenant)
		if parent.Tenant != "" {
			child.SetHeader(hdrTenant, parent.Tenant)
		}
	})
	children, err := t.prepareMembers(parent.client, step.Batch, items, append(options, setParent))
	if err != nil {
		return nil, permanentf("step %q: %w", step.Name, err)
	}
	return children, nil
}

// storeChildren rejects the children whose tenant middleware has changed, which the server would report as a lost lease.
func (j *Job) storeChildren(ctx context.Context, children []*Request) {
	for _, child := range children {
		inSubject := child.tenantInSubject && slices.Contains(strings.Split(child.subject, "."), j.Tenant)
		if tenant := child.Header(hdrTenant); tenant != j.Tenant && !inSubject {
			failAll(children, invalidf("middleware has given the child on %s the tenant %q, but it must keep its "+
				"parent's tenant", child.subject, tenant))
			return
		}
	}
	j.client.storeJobs(ctx, children)
}

func (j *Job) enqueueChildren(ctx context.Context, step string, children []*Request) error {
	err := j.client.submitJobs(ctx, children, j.storeChildren)
	switch {
	case errors.Is(err, ErrInvalid):
		return permanentf("step %q: %w", step, err)
	case errors.As(err, new(parentEndedError)):
		j.lease.StopIfRunOver(loop.AnswerLeaseLost)
		return j.lease.Cause()
	}
	return err
}

// prepareMembers returns the jobs of a fan-out, or an error if any is invalid.
func (t *Task[A, R]) prepareMembers(c *Client, batch string, items []A, options []Option) ([]*Request, error) {
	if len(items) > maxMembers {
		return nil, invalidf("a fan-out has %d items; the limit is %d", len(items), maxMembers)
	}
	jobs := newRequests(len(items))
	for i, job := range jobs {
		t.prepareJob(c, job, &items[i], options)
		job.SetHeader(hdrBatch, strings.TrimSuffix(batch+","+job.Header(hdrBatch), ","))
		job.SetHeader(hdrPosition, strconv.Itoa(i))
	}
	return jobs, firstFailure(jobs)
}

// FanOut enqueues one job for each item, with the same options. It returns an option for another job of the same queue,
// the join, which then runs when all of them have ended. The join's handler gets their results from [Task.Results].
//
// Inside a workflow, use [Map].
func (t *Task[A, R]) FanOut(ctx context.Context, c *Client, items []A, options ...Option) (Option, error) {
	batch := rand.Text()
	jobs, err := t.prepareMembers(c, batch, items, options)
	if err != nil {
		return nil, err
	}
	join := headers{{hdrAfter, batch}}
	if len(jobs) == 0 {
		join = join.with(hdrEmpty, batch)
	}
	if tenant := t.templateWith(options).Header(hdrTenant); tenant != "" {
		join = join.with(hdrTenant, tenant)
	}
	if err := c.submitJobs(ctx, jobs, c.storeJobs); err != nil {
		return nil, err
	}
	return optionFunc(func(job *Request) {
		if own, tenant := job.Header(hdrTenant), join.get(hdrTenant); own != "" && own != tenant {
			job.err = invalidf("the join has the tenant %q, but its fan-out has %q; give both the same", own, tenant)
		}
		join.apply(job)
		if job.Queue != t.template.Queue {
			job.err = invalidf("the join is in queue %s, but its fan-out is in %s", job.Queue, t.template.Queue)
		}
	}), nil
}

// Results returns the results of the [Task.FanOut] that join has waited for, in the order of its items. If one of its jobs
// is dead or cancelled, the join runs only with [RunOnFailure], and the error is a [Permanent] [*JobError].
func (t *Task[A, R]) Results(ctx context.Context, join *Job) ([]R, error) {
	batch, _, _ := strings.Cut(join.Header(hdrAfter), ",")
	switch batch {
	case "":
		return nil, permanentf("the job is not the join of a fan-out of %s", t.template.Task)
	case join.Header(hdrEmpty):
		return []R{}, nil
	}
	return batchResults[R](ctx, join, batch)
}

var errPending = errors.New("holdfast: some jobs of the fan-out have not ended")

type resultsPage struct {
	Pending int
	Results []outcome
	Next    int
}

// readBatch returns the outcomes of a batch in the queue and tenant of job, as one page.
func readBatch(ctx context.Context, job *Job, batch string) (resultsPage, error) {
	return readPages(func(from int) (page resultsPage, err error) {
		err = job.client.callAPI(ctx, "RESULTS", job.Queue, &apiRequest{Batch: batch, Tenant: job.Tenant, From: from}, &page)
		return page, err
	})
}

// readPages joins the pages of a batch's results.
func readPages(read func(from int) (resultsPage, error)) (all resultsPage, err error) {
	for from := 0; ; {
		page, err := read(from)
		if err != nil {
			return all, err
		}
		all.Pending = max(all.Pending, page.Pending)
		all.Results = append(all.Results, page.Results...)
		if page.Next == 0 {
			return all, nil
		}
		from = page.Next
	}
}

func batchResults[R any](ctx context.Context, job *Job, batch string) ([]R, error) {
	page, err := readBatch(ctx, job, batch)
	if err != nil || page.Pending > 0 {
		return nil, cmp.Or(err, errPending)
	}
	results := make([]R, len(page.Results))
	for i, member := range page.Results {
		if member.Position != i {
			return nil, permanentf("item %d of the fan-out has no result", i)
		}
		results[i], err = resultOf[R](member)
		if err != nil {
			return nil, Permanent(fmt.Errorf("item %d: %w", i, err))
		}
	}
	return results, nil
}
