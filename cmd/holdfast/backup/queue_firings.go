package backup

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/outcome"
)

// findFired returns an outcome for each schedule that has fired since the backup. A schedule that is still in the queue has
// its outcome already.
func (c *QueueCmd) findFired(
	ctx context.Context, env *shell.Env, q *foundQueue, keepAlive func() error,
) ([]outcome.Outcome, error) {
	var schedules []*savedJob
	for i := range q.jobs {
		if job := &q.jobs[i]; job.isSchedule {
			if _, isStored := slices.BinarySearch(q.Ended[outcome.Stored], job.Seq); !isStored {
				schedules = append(schedules, job)
			}
		}
	}
	if len(schedules) == 0 {
		return nil, nil
	}
	firings, err := c.readFirings(ctx, q, keepAlive)
	if err != nil {
		return nil, err
	}
	var fired []outcome.Outcome
	var jobs []savedJob
	for _, schedule := range schedules {
		firing := firings.Latest[jobclient.FiringKey(schedule.subject, schedule.Tenant, schedule.payload)]
		if firing.Published > q.saved.Time {
			last := &jsapi.JobInfo{Seq: firing.Seq, ScheduledAt: firing.ScheduledAt}
			o := outcome.Outcome{Seq: schedule.Seq, Kind: outcome.Fired, Last: last}
			if firings.FirstSeq <= q.lastRecord+1 { // no record since the backup has expired
				o.Earliest = firing.Earliest
			}
			fired = append(fired, o)
			jobs = append(jobs, savedJob{Job: firing.Job})
		}
	}
	found, err := c.findAll(ctx, env, q, jobs, keepAlive)
	hasRun := make(map[uint64]bool)
	for _, o := range found {
		hasRun[o.Seq] = o.Kind != outcome.Cancelled
	}
	for i := range fired {
		fired[i].Unfinished = !hasRun[fired[i].Last.Seq]
	}
	return fired, err
}

// readFirings returns the latest firings among the jobs that have ended since the backup.
func (c *QueueCmd) readFirings(ctx context.Context, q *foundQueue, keepAlive func() error) (all jobclient.Firings, _ error) {
	request := q.pageOf(nil)
	request.Since = time.Unix(0, q.saved.Time)
	for {
		page, err := postSavedJobs[jobclient.Firings](ctx, &c.Client, "firings", request)
		if err == nil {
			err = keepAlive()
		}
		for key, firing := range page.Latest {
			all.Add(key, firing)
		}
		all.FirstSeq = page.FirstSeq
		if err != nil || page.Next == 0 {
			return all, err
		}
		request.To = page.Next
	}
}
