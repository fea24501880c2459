package jobqueue

import (
	"fmt"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// leaseIsValid reports whether the lease that a child names as its parent is still in force.
func (q *Queue) grants(parent *jobs.Lease) bool {
	for j := range q.allConsumers {
		if !j.c.Gone() && j.c.Config().Name == parent.Consumer {
			return parent.Queue == q.st.Row.Name && j.sched.Grants(parent, q.now())
		}
	}
	return false
}

// checkParent returns an error if a child names a parent's lease that is not valid. parent is nil for any other job.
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

// AdaptChild gives the child of a workflow its parent's priority, and rejects one that would wait for its parent's key. An
// ordinary job may publish a child to run after it, so its children are left alone.
func (w members) AdaptChild(subject string, header []byte) ([]byte, *jsapi.Error) {
	q := w.q
	if q.journals.Empty() || jobs.HeaderValue(header, jsapi.HdrJobParent) == nil {
		return header, nil
	}
	lease := w.reader.Read(subject, header).Parent
	if lease == nil || !q.grants(lease) || q.journals.Entries(lease.Seq) == 0 {
		return header, nil
	}
	parent := q.readJob(lease.Seq)
	child, _ := q.rules.Read(&record.Message{Subject: subject, Header: header})
	if child.Key == parent.Key && child.Key != (jobs.Name{}) {
		return header, jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("the child has the key of its parent, job %d, "+
			"so each would wait for the other: give it another key, or none", parent.Seq))
	}
	if child.Priority == parent.Priority || jobs.HeaderValue(header, jsapi.HdrJobPriority) != nil {
		return header, nil
	}
	priority := min(int(parent.Priority), q.st.Config().JobQueue().MaxPriority)
	return jsapi.HeaderSet(header, jsapi.HdrJobPriority, strconv.Itoa(priority)), nil
}

// CancelChildren implements control.Index.
func (x jobIndex) CancelChildren(seq uint64) {
	if x.q.journals.CancelsChildren(seq) { // the end of the job cancels them; see Queue.beginEnd
		return
	}
	x.q.workflows.batches.CancelChildren(seq)
	x.q.workflows.changed()
}

// CancelTree implements control.Index.
func (x jobIndex) CancelTree(name jobs.Name) {
	x.q.workflows.batches.CancelTree(name)
	x.q.workflows.changed()
}

// batchOf returns the name of a batch in the tenant of a stored job.
func (w *workflows) batchOf(seq uint64, text string) jobs.Name {
	job := w.q.readJob(seq)
	return job.Batches([]string{text})[0].Name
}

// canAct reports whether the batches in entries.Acted still have the failures that the workflow has seen. A redrive of a
// child may have changed them.
func (w *workflows) canAct(seq uint64, entries *journal.Append) bool {
	for _, acted := range entries.Acted {
		if !w.batches.CanAct(w.batchOf(seq, acted.Batch), acted.Failed) {
			return false
		}
	}
	return true
}

// markActed keeps redrives from running the failed children of the batches in entries.Acted.
func (w *workflows) markActed(seq uint64, entries *journal.Append) {
	for _, acted := range entries.Acted {
		w.batches.MarkHandled(w.batchOf(seq, acted.Batch))
		w.changed()
	}
}
