package holdfast

import (
	"context"
	"errors"
	"fmt"
)

// BySeqInTenant is like [Task.BySeq], but treats the job of another tenant as unknown. Use it for a sequence that a customer
// has sent. An empty tenant stands for the jobs without a tenant. Each call on the Ref needs the permission for JOB.INFO.
func (t *Task[A, R]) BySeqInTenant(c *Client, seq uint64, tenant string) *Ref[A, R] {
	return &Ref[A, R]{Seq: seq, client: c, task: t, tenant: &tenant}
}

// checkTenant returns a Ref that is tied to the job, if the job has the right tenant. The server looks for an ID only within
// a tenant, but for a sequence in the whole queue.
func (r *Ref[A, R]) checkTenant(ctx context.Context) (*Ref[A, R], error) {
	var info jobInfo
	err := r.task.byOrigin(r.client, r.origin()).call(ctx, "INFO", apiRequest{}, &info)
	switch {
	case errors.Is(err, ErrUnknownJob), err == nil && info.Tenant != *r.tenant:
		// One text for both cases does not reveal whether another tenant has the job.
		return nil, fmt.Errorf("%w: queue %s has no job %d of the tenant %q",
			ErrUnknownJob, r.task.template.Queue, r.Seq, *r.tenant)
	case err != nil:
		return nil, err
	}
	return r.task.byOrigin(r.client, info.origin()), nil
}
