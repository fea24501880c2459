package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ReplaceResult implements control.Index.
func (x controlIndex) ReplaceResult(info *jsapi.JobInfo) {
	q := x.queue
	q.history.Finish(info.Seq, jobs.IDName(info.Tenant, info.ID), &history.Reply{Result: info.Result, ByHand: info.ByHand})
	q.batches.set.ReplaceResult(jobs.RecordLinks(info), new(batches.ResultOf(info)))
}
