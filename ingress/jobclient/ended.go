package jobclient

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// This file compares the jobs of a backup with a queue that has lived on, and keeps those that have ended from running
// again.

// MaxSavedJobs is the most jobs in a SavedJobs.
const MaxSavedJobs = 256

// The outcomes of a SavedJob, besides "done" and "dead".
const (
	// OutcomeHandled is that of a cancelled job whose failure task has run. Other cancelled jobs have no outcome, because a
	// purge records its jobs as cancelled.
	OutcomeHandled = "handled"
	// OutcomeStored is that of a job which is still in the queue.
	OutcomeStored = "stored"
)

// SavedJobs is a page of the jobs that a backup has of a queue.
type SavedJobs struct {
	Account string `json:"account"`
	Queue   string `json:"queue"`
	// LastSeq is the queue's last sequence in the backup.
	LastSeq uint64     `json:"last_seq"`
	Jobs    []SavedJob `json:"jobs"`
}

// A SavedJob is a job of a backup.
type SavedJob struct {
	Seq uint64 `json:"seq"`
	// Published tells the job from one that has its sequence in a later queue of the same name. It is in nanoseconds.
	Published int64 `json:"published"`
	// Outcome and Result are set by FindOutcomes.
	Outcome string `json:"outcome,omitempty"`
	Result  []byte `json:"result,omitempty"`
}

// FindOutcomes returns the jobs that have an outcome in the queue or in its history.
func (c Client) FindOutcomes(ctx context.Context, saved *SavedJobs) ([]SavedJob, error) {
	queue, err := callStream[jsapi.StreamInfoResponse](ctx, c, jsapi.VerbStreamInfo, saved.Queue, nil)
	if jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
		return nil, nil
	}
	if err != nil || !queue.Config.IsJobQueue() {
		return nil, err
	}
	jobs := slices.DeleteFunc(slices.Clone(saved.Jobs), func(job SavedJob) bool { return job.Seq > queue.State.LastSeq })
	err = inParallel(len(jobs), func(i int) error { return c.findOutcome(ctx, saved.Queue, &jobs[i]) })
	return slices.DeleteFunc(jobs, func(job SavedJob) bool { return job.Outcome == "" }), err
}

func (c Client) findOutcome(ctx context.Context, queue string, job *SavedJob) error {
	info, err := c.findJob(ctx, queue, jsapi.JobRef{Seq: job.Seq})
	if info == nil || !info.Published.Equal(time.Unix(0, job.Published)) {
		return err
	}
	if info.State == jsapi.JobDead || info.State == jsapi.JobCancelled { // a redrive may have brought it back
		latest, err := c.findJob(ctx, queue, jsapi.JobRef{Seq: job.Seq, Follow: true})
		if err != nil {
			return err
		}
		info = cmp.Or(latest, info)
	}
	switch {
	case !info.State.Final():
		job.Outcome = OutcomeStored
	case info.State != jsapi.JobCancelled:
		job.Outcome, job.Result = string(info.State), info.Result
	case info.FailureSeq != 0:
		failure, err := c.findJob(ctx, queue, jsapi.JobRef{Seq: info.FailureSeq})
		if failure != nil && (failure.State != jsapi.JobCancelled || failure.Attempts > 0) {
			job.Outcome = OutcomeHandled
		}
		return err
	}
	return nil
}

// findJob returns nil if the queue has neither the job nor its record.
func (c Client) findJob(ctx context.Context, queue string, ref jsapi.JobRef) (*jsapi.JobInfo, error) {
	info, err := c.RequestJob(ctx, jsapi.VerbJobInfo, queue, ref)
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		return nil, nil
	}
	return info, err
}

// SkipJobs ends jobs of a restored queue without running them or their failure tasks. A job that was done gets its result,
// so that the jobs which wait for it continue. The others are removed. It may be repeated. The jobs must be in descending
// order, so that children end before their parents could cancel them.
func (c Client) SkipJobs(ctx context.Context, saved *SavedJobs) error {
	isLeft := make([]bool, len(saved.Jobs))
	err := inParallel(len(saved.Jobs), func(i int) error {
		job := &saved.Jobs[i]
		info, err := c.findJob(ctx, saved.Queue, jsapi.JobRef{Seq: job.Seq})
		isLeft[i] = info != nil && (info.UnfinishedChildren > 0 || job.Outcome != string(jsapi.JobDone))
		if info == nil || isLeft[i] {
			return err
		}
		return c.skipJob(ctx, saved, job)
	})
	for i := 0; i < len(isLeft) && err == nil; i++ {
		if isLeft[i] {
			err = c.skipJob(ctx, saved, &saved.Jobs[i])
		}
	}
	return err
}

func (c Client) skipJob(ctx context.Context, saved *SavedJobs, job *SavedJob) error {
	ref := jsapi.JobRef{Seq: job.Seq}
	if job.Outcome == string(jsapi.JobDone) {
		// If this is rejected, the queue has no history or the job has just ended. Both are handled below.
		_, err := c.RequestJob(ctx, jsapi.VerbJobFinish, saved.Queue, struct {
			jsapi.JobFinishRequest
			Force bool `json:"force"`
		}{jsapi.JobFinishRequest{JobRef: ref, Result: job.Result}, true})
		if err != nil && !jsapi.IsCode(err, jsapi.CodeBadRequest) {
			return fmt.Errorf("job %d: %w", job.Seq, err)
		}
	}
	info, err := c.removeIfStored(ctx, saved.Queue, job.Seq)
	if err == nil && info != nil && info.FailureSeq > saved.LastSeq { // it has expired or died since the restore
		_, err = c.removeIfStored(ctx, saved.Queue, info.FailureSeq)
	}
	if err != nil {
		return fmt.Errorf("job %d: %w", job.Seq, err)
	}
	return nil
}

// removeIfStored deletes the message of a job, which unlike a cancel starts no failure task. It returns the job as it was.
func (c Client) removeIfStored(ctx context.Context, queue string, seq uint64) (*jsapi.JobInfo, error) {
	info, err := c.findJob(ctx, queue, jsapi.JobRef{Seq: seq})
	if info != nil && info.Ended.IsZero() {
		request := jsapi.MsgDeleteRequest{Seq: seq, NoErase: true}
		_, err = callStream[jsapi.Response](ctx, c, jsapi.VerbStreamMsgDelete, queue, request)
	}
	return info, err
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
