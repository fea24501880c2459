package jobqueue

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A job that is removed while it runs may still be finished by its worker. Its record then says so.

// recordPurgedRuns writes a record for each job that runs during a full purge. Call it before the purge deletes any row.
func (q *Queue) recordPurgedRuns() {
	if !q.history.On() {
		return
	}
	recordedBytes := 0
	for j := range q.allConsumers {
		for seq, attempt := range j.scheduler.Leases {
			m := q.planned.JustPurged(seq)
			if attempt.Gone || m == nil {
				continue
			}
			job, _ := q.rules.Read(m)
			info := jsapi.JobInfo{State: jsapi.JobCancelled, Purged: true, HasOutput: q.outputs.store.Has(seq)}
			info.CustomHeaders = jobs.HasCustomHeaders(m.Header)
			j.describeAttempt(&info, m, &job, j.scheduler.Attempt(seq))
			if r := q.failures.links.RecordOf(m); r != nil {
				info.FailureOf = r.Seq
			}
			recordedBytes += min(len(m.Payload), jsapi.MaxJobData)
			q.history.Describe(&info, m)
			if recordedBytes > plan.StepBytes { // all records share one envelope
				info.Data = nil
			}
			q.history.AddPurged(&info, job.ID)
		}
	}
}

// describeAttempt adds the last attempt to the final info of a job.
func (j *jobConsumer) describeAttempt(info *jsapi.JobInfo, m *record.Message, job *jobs.Job, attempt jobs.Attempt) {
	limits := job.Limits.Or(attempt.Limits)
	if attempt.Number == 0 {
		limits = limits.Or(j.queue.declaredLimits(m))
	}
	limits.Describe(info, job.Limits)
	info.Consumer = j.handle.Config().Name
	info.Attempts = attempt.Number
	info.MaxAttempts = cmp.Or(limits.Attempts, attempt.Limit)
	if attempt.HasLease() {
		info.Started = jobs.Timestamp(attempt.Start)
		info.Worker = j.WorkerName(attempt.Worker)
	}
}

// recordRemovedRun is called for an ack, before the scheduler gets it. A purged job becomes done, even after the end of its
// lease. A job that a request has cancelled stays cancelled, and counts as finished only if its worker has not learned of
// the cancel, because a handler may then return without its work. Batches have counted both jobs already, and do not change.
func (o *ackOp) recordRemovedRun() {
	q, sched := o.consumer.queue, o.consumer.scheduler
	gone, cancelled := sched.Orphaned(o.seq)
	isLate := !o.holdsLease(o.attempt)
	if (!gone && !isLate) || o.kind.statesOutcome() || (q.kept.has(o.seq) && !q.removals.has(o.seq)) {
		return
	}
	switch {
	case isLate:
		q.history.FinishPurged(o.seq, o.published, &o.report)
	case !cancelled:
		q.history.FinishRemoved(o.seq, jsapi.JobDone, &o.report)
	case !sched.MayKnowOfCancel(o.seq):
		q.history.FinishRemoved(o.seq, jsapi.JobCancelled, &o.report)
	}
}

// describeRemovedRun adds the end of its lease to the record of a removed job whose worker has not replied yet.
func (q *Queue) describeRemovedRun(info *jsapi.JobInfo) {
	if info.State != jsapi.JobCancelled {
		return
	}
	if j := q.consumerWithLease(info.Subject, info.Seq); j != nil && j.scheduler.Running(info.Seq) {
		info.LeaseEnd = jobs.Timestamp(j.scheduler.LeaseEnd(info.Seq))
	}
}
