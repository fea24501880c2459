package jobclient

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// undoPoll is the pause between two checks whether an undo has finished.
const undoPoll = 20 * time.Millisecond

// SelectionOf returns the selection of a search, or nil if the search has other conditions too.
func SelectionOf(search *jsapi.JobSearchRequest) *jsapi.JobSelection {
	s := jsapi.JobSelection{
		State: search.State, Task: search.Task, Filter: search.Filter, Tenant: search.Tenant, Key: search.Key,
		Labels: search.Labels,
	}
	covered := jsapi.JobListRequest{
		State: s.State, Task: s.Task, Filter: s.Filter, Tenant: s.Tenant, Key: s.Key, Labels: s.Labels,
		AllTenants: search.AllTenants,
	}
	if search.Text != "" || search.JobListRequest != covered {
		return nil
	}
	return &s
}

// RemoveJobs purges or cancels any number of jobs as one removal, and returns the sums of the replies. The request must have
// Removal, and its SecondPass is left to the caller. progress, which may be nil, is called after each page.
func (c Client) RemoveJobs(
	ctx context.Context, queue string, req jsapi.JobBulkRequest, progress func(removed uint64),
) (sum jsapi.JobBulkResponse, _ error) {
	left, options := slices.Sorted(slices.Values(req.Seqs)), *req.Removal
	options.Token, options.Total = cmp.Or(options.Token, rand.Text()), len(left)
	req.Removal, req.SecondPass = &options, nil
	for options.More = true; options.More; {
		first := max(len(left)-jsapi.MaxJobListScan, 0) // newest first, so that no job is released from behind its key
		req.Seqs, left = left[first:], left[:first]
		options.More = first > 0
		reply, err := c.ChangeJobs(ctx, queue, req)
		if err != nil {
			return sum, err
		}
		sum.Removal = cmp.Or(reply.Removal, new(jsapi.JobRemoval))
		sum.Changed += reply.Changed
		sum.FailureJobs += reply.FailureJobs
		sum.UnfinishedChildren += reply.UnfinishedChildren
		sum.Unmatched = append(sum.Unmatched, reply.Unmatched...)
		sum.Stopping = append(sum.Stopping, reply.Stopping...)
		if progress != nil {
			progress(sum.Changed)
		}
	}
	// The reply to a repeated request does not count what its first try has removed.
	sum.Changed = max(sum.Changed, min(sum.Removal.Removed, uint64(options.Total)))
	return sum, nil
}

// Removals returns the removals of a queue from a number on, oldest first.
func (c Client) Removals(ctx context.Context, queue string, from uint64) (all []jsapi.JobRemoval, _ error) {
	for {
		page, err := c.ListJobs(ctx, queue,
			jsapi.JobListRequest{View: jsapi.JobViewRemovals, From: from, Limit: jsapi.MaxJobListLimit})
		all = append(all, page.Removals...)
		if err != nil || page.Next == 0 {
			return all, err
		}
		from = page.Next
	}
}

// WhyPermanent returns why a removal that began now could not be undone, or "".
func (c Client) WhyPermanent(ctx context.Context, queue string) (string, error) {
	page, err := c.ListJobs(ctx, queue, jsapi.JobListRequest{View: jsapi.JobViewRemovals, Limit: 1})
	return page.Permanent, err
}

// Undo resumes the jobs of some removals, waits until that has finished, and returns those removals. The undo continues if
// ctx ends before. progress, which may be nil, is called while it waits.
func (c Client) Undo(
	ctx context.Context, queue string, numbers []uint64, progress func(resumed uint64),
) ([]jsapi.JobRemoval, error) {
	request := jsapi.JobUndoRequest{Removals: numbers}
	reply, err := callStream[jsapi.JobUndoResponse](ctx, c, jsapi.VerbJobUndo, queue, request)
	removals := reply.Removals
	for err == nil && slices.ContainsFunc(removals, func(r jsapi.JobRemoval) bool { return r.Undoing }) {
		select {
		case <-time.After(undoPoll):
		case <-ctx.Done():
			return removals, ctx.Err()
		}
		removals, err = c.Removals(ctx, queue, slices.Min(numbers))
		removals = slices.DeleteFunc(removals, func(r jsapi.JobRemoval) bool { return !slices.Contains(numbers, r.Number) })
		var resumed uint64
		for i := range removals {
			resumed += removals[i].Resumed
		}
		if progress != nil {
			progress(resumed)
		}
	}
	return removals, err
}
