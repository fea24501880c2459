package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// This file has the methods of control.Index for erasing.

func (x controlIndex) Discard(subject string, seq uint64) {
	x.queue.cancelJob(subject, seq, endCause{removed: true})
}

func (x controlIndex) EraseRemains(job *jsapi.JobInfo) (bytes uint64) {
	q := x.queue
	q.kept.cancel(job.Seq, jsapi.OmittedErased)
	q.batches.set.Erase(job.Seq, jobs.RecordLinks(job))
	q.batches.scheduleNextStep()
	if job.ID != "" && job.State != jsapi.JobDone {
		q.deadLetters.EraseReusedID(job.Seq, jobs.IDName(job.Tenant, job.ID))
	}
	return q.outputs.store.Erase(job.Seq)
}
