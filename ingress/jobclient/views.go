package jobclient

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// NextJobs returns up to limit ready jobs, of one tenant or of all, in the order in which they will probably run. Next is
// not 0 if there are more. If the page is partial, only a scan finds all ready jobs.
func (c Client) NextJobs(ctx context.Context, queue, tenant string, limit int) (jsapi.JobListResponse, error) {
	return c.ListJobs(ctx, queue, jsapi.JobListRequest{View: jsapi.JobViewNext, Tenant: tenant, Limit: limit})
}

// CountJobs returns the number of stored jobs in each state that has any. ok is false if only a scan can count them.
// labels and tenant may be empty, and a tenant needs labels.
func (c Client) CountJobs(
	ctx context.Context, queue string, labels jsapi.Labels, tenant string,
) (counts map[jsapi.JobState]uint64, ok bool, err error) {
	req := jsapi.JobListRequest{View: jsapi.JobViewCounts, Labels: labels, Tenant: tenant}
	page, err := c.ListJobs(ctx, queue, ForReading(req))
	return page.Counts, err == nil && !page.Partial, err
}

// FindJobs returns the stored jobs and the records that have an ID, of one tenant or of all, by sequence and as a list
// shows them. It uses only the server's indexes, which know a Nats-Msg-Id for the queue's duplicate window. complete is
// false if a scan may find more jobs with this Holdfast-Id.
func (c Client) FindJobs(ctx context.Context, queue, id, tenant string) (jobs []jsapi.JobInfo, complete bool, err error) {
	page, err := c.ListJobs(ctx, queue, jsapi.JobListRequest{View: jsapi.JobViewID, ID: id, Tenant: tenant})
	return page.Jobs, err == nil && !page.Partial, err
}
