package jobclient

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/outcome"
)

// This file compares the jobs of a backup with a queue that has lived on.

// MaxSavedJobs is the most jobs in a SavedJobs.
const MaxSavedJobs = 256

// SavedJobs is a page of the jobs that a backup has of a queue.
type SavedJobs struct {
	Account string        `json:"account"`
	Queue   string        `json:"queue"`
	Jobs    []outcome.Job `json:"jobs"`
	// Since and To bound the records that FindFirings reads. To is 0 for the first page.
	Since time.Time `json:"since,omitzero"`
	To    uint64    `json:"to,omitempty"`
}

// FindOutcomes returns the outcomes of the jobs that have one in the queue or in its history.
func (c Client) FindOutcomes(ctx context.Context, saved *SavedJobs) ([]outcome.Outcome, error) {
	queue, err := callStream[jsapi.StreamInfoResponse](ctx, c, jsapi.VerbStreamInfo, saved.Queue, nil)
	if jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
		return nil, nil
	}
	if err != nil || !queue.Config.IsJobQueue() {
		return nil, err
	}
	find := func(ref jsapi.JobRef) (*jsapi.JobInfo, error) {
		if ref.ID != "" && queue.Config.History() == "" {
			return nil, nil
		}
		return c.findJob(ctx, saved.Queue, ref)
	}
	found := make([]outcome.Outcome, len(saved.Jobs))
	err = inParallel(len(found), func(i int) (err error) {
		found[i], err = outcome.Of(&saved.Jobs[i], find)
		if found[i].WasCancelled() {
			found[i].Kind = outcome.Cancelled
		}
		return err
	})
	return slices.DeleteFunc(found, func(o outcome.Outcome) bool { return o.Kind == "" }), err
}

// findJob returns the fields of a job that determine its outcome, or nil if the queue has neither the job nor its record.
func (c Client) findJob(ctx context.Context, queue string, ref jsapi.JobRef) (*jsapi.JobInfo, error) {
	info, err := c.RequestJob(ctx, jsapi.VerbJobInfo, queue, ref)
	switch {
	case jsapi.IsCode(err, jsapi.CodeNoMessageFound):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return &jsapi.JobInfo{
		Seq: info.Seq, State: info.State, Published: info.Published, LeaseEnd: info.LeaseEnd, Attempts: info.Attempts,
		Reason: info.Reason, Errors: info.Errors, FailureSeq: info.FailureSeq, Finished: info.Finished,
		Result: info.Result, ResultTruncated: info.ResultTruncated, Purged: info.Purged,
	}, nil
}

// inParallel calls f for the numbers below count, and returns one of the errors.
func inParallel(count int, f func(i int) error) error {
	errs := make([]error, maxParallelGets)
	var all sync.WaitGroup
	for first := range errs {
		all.Go(func() {
			for i := first; i < count && errs[first] == nil; i += len(errs) {
				errs[first] = f(i)
			}
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}
