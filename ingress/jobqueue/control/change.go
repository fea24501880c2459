package control

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func (q *Queue) cancelJob(call *api.Call) *jsapi.Error {
	var req jsapi.JobCancelRequest
	if err := q.decodeJobRequest(call, &req, &req.JobRef); err != nil {
		return err
	}
	o := &cancelOp{jobOp: jobOp{queue: q, call: call, ref: req.JobRef}, children: req.Children}
	if o.ref.Batch != "" {
		until := q.stream.Group.Clock.Now() + int64(cancelWait)
		q.stream.SubmitCall(&infoOp{jobOp: o.jobOp, cancels: true, withDescendants: req.Children, until: until}, call)
		return nil
	}
	q.stream.SubmitCall(o, call)
	return nil
}

// checkDeletable returns an error if the queue's configuration forbids cancelling jobs.
func (q *Queue) checkDeletable() *jsapi.Error {
	if q.stream.Config().DenyDelete || q.stream.Config().Sealed {
		return jsapi.NewError(jsapi.CodeStreamMsgDeleteFailed, "cannot cancel a job: the queue has deny_delete")
	}
	return nil
}

// cancelOp is JOB.CANCEL.
type cancelOp struct {
	jobOp
	children bool
}

// Plan implements plan.Op.
func (o *cancelOp) Plan(p *plan.Planner) uint64 {
	q := o.queue
	m := o.lookupJob()
	if q.planned() != nil {
		o.err = cmp.Or(q.checkDeletable(), o.err)
	}
	if o.err == nil && m == nil && o.info.Purged && o.info.FailureTask != "" {
		o.err = badRequest(
			"job %d is purged, so a cancel cannot start its failure task %q: undo removal %d first, or erase the job",
			o.info.Seq,
			o.info.FailureTask,
			o.info.Removal,
		)
	}
	if o.err != nil {
		return q.env.History.DependsOn()
	}
	left := childrenLeft(o.info)
	if o.children {
		q.env.Index.CancelChildren(o.info.Seq)
		left = 0
	}
	switch {
	case m == nil:
		q.env.Index.CancelKept(o.info.Seq)
	case o.info.State == jsapi.JobSchedule:
		q.planned().Remove(m.Seq)
		o.info.State = jsapi.JobCancelled
		o.info.Due = time.Time{}
		o.info.Ended = jobs.Timestamp(p.Now())
	default:
		q.ending = &o.jobOp // Ended replaces its info
		q.env.Index.Cancel(m.Subject, m.Seq)
		q.ending = nil
	}
	o.info = new(*o.info) // other requests may share it
	o.info.UnfinishedChildren = left
	return q.env.History.DependsOn()
}

// childrenLeft returns how many children stay in the queue if only the job itself is cancelled.
func childrenLeft(info *jsapi.JobInfo) uint64 {
	if info.CancelsChildren {
		return 0
	}
	return info.UnfinishedChildren
}

// CheckDuration rejects an ambiguous duration in a field of a request.
func (q *Queue) CheckDuration(field, text string) *jsapi.Error {
	if err := duration.Check(text); err != nil {
		return badRequest("invalid %q: %v", field, err)
	}
	return nil
}
