package jobqueue

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// grants reports whether the lease that a job names as its parent lasts.
func (q *Queue) grants(parent *jobs.Lease) bool {
	for j := range q.allConsumers {
		if !j.c.Gone() && j.c.Config().Name == parent.Consumer {
			return parent.Queue == q.st.Row.Name && j.sched.Grants(parent, q.g.Clock.Now())
		}
	}
	return false
}

// checkParent returns why a job cannot be published under the lease that it names, which may be nil.
func (q *Queue) checkParent(parent *jobs.Lease) *jsapi.Error {
	switch {
	case parent == nil || q.grants(parent):
		return nil
	case parent.Queue != q.st.Row.Name:
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("%s names a job of queue %.255q: publish its children there",
			jsapi.HdrJobParent, parent.Queue))
	}
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("lease lost: the run of job %d that %s names has ended, or "+
		"belongs to another tenant; only the job's current run can publish its children", parent.Seq, jsapi.HdrJobParent))
}

func (x jobIndex) CancelChildren(seq uint64) {
	x.q.workflows.batches.CancelChildren(seq)
	x.q.workflows.changed()
}

func (x jobIndex) CancelTree(name jobs.Name) {
	x.q.workflows.batches.CancelTree(name)
	x.q.workflows.changed()
}
