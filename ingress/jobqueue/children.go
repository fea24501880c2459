package jobqueue

import (
	"fmt"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// leaseIsValid reports whether the lease that a child names as its parent is still in force.
func (q *Queue) leaseIsValid(parent *jobs.Lease) bool {
	for j := range q.allConsumers {
		if !j.handle.Gone() && j.handle.Config().Name == parent.Consumer {
			return parent.Queue == q.stream.Row.Name && j.scheduler.Grants(parent, q.now())
		}
	}
	return false
}

// checkParent returns an error if a child names a parent's lease that is not valid. parent is nil for any other job.
func (q *Queue) checkParent(parent *jobs.Lease) *jsapi.Error {
	switch {
	case parent == nil || q.leaseIsValid(parent):
		return nil
	case parent.Queue != q.stream.Row.Name:
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("%s names a job of queue %.255q: publish its children there",
			jsapi.HdrJobParent, parent.Queue))
	}
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("lease lost: the run of job %d that %s names has ended, or "+
		"belongs to another tenant; only the job's current run can publish its children", parent.Seq, jsapi.HdrJobParent))
}

// AdaptChild gives a child its parent's labels. It gives the child of a workflow its parent's priority too, and rejects one
// that would wait for its parent's key. An ordinary job may publish a child to run after it.
func (c members) AdaptChild(subject string, header []byte) ([]byte, *jsapi.Error) {
	q := c.queue
	if jobs.HeaderValue(header, jsapi.HdrJobParent) == nil || (q.journals.Empty() && !q.labels.InUse()) {
		return header, nil
	}
	lease := c.linkReader.Read(subject, header).Parent
	if lease == nil || !q.leaseIsValid(lease) {
		return header, nil
	}
	parent := q.readJob(lease.Seq)
	header, err := jobs.InheritLabels(header, parent.Labels)
	if err != nil || q.journals.Entries(lease.Seq) == 0 {
		return header, err
	}
	child, _ := q.rules.Read(&record.Message{Subject: subject, Header: header})
	parentHoldsKey := child.Key == parent.Key || q.failures.links.KeyHolder(child.Key) == parent.Seq
	if parentHoldsKey && child.Key != (jobs.Name{}) {
		return header, jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("the child has the key of its parent, job %d, "+
			"so each would wait for the other: give it another key, or none", parent.Seq))
	}
	if child.Priority == parent.Priority || jobs.HeaderValue(header, jsapi.HdrJobPriority) != nil {
		return header, nil
	}
	priority := min(int(parent.Priority), q.stream.Config().JobQueue().MaxPriority)
	return jsapi.HeaderSet(header, jsapi.HdrJobPriority, strconv.Itoa(priority)), nil
}

// CancelChildren implements control.Index.
func (x controlIndex) CancelChildren(seq uint64) {
	q := x.queue
	m := q.plannedMessage(seq)
	if m != nil && q.journals.CancelsChildren(seq) { // its end cancels them; see Queue.prepareFailureAndCascade
		return
	}
	// A failure job that undoes the children's work must wait until they have stopped, which only a cascade reports.
	if m != nil && q.failures.failureTaskOf(m) != "" {
		q.batches.set.Cascade(seq, 0)
	}
	q.batches.set.CancelChildren(seq)
	q.batches.scheduleNextStep()
}

// CancelTree implements control.Index.
func (x controlIndex) CancelTree(name jobs.Name) {
	x.queue.batches.set.CancelTree(name)
	x.queue.batches.scheduleNextStep()
}

// adoptChild is called for a job that has joined its batches. If it has a parent, that is running.
func (c *batchCoordinator) adoptChild(links jobs.Links) {
	if links.Parent == nil {
		return
	}
	c.set.Adopt(links)
	c.set.InheritHandled(links, func() jobs.Links {
		parent := c.queue.plannedMessage(links.Parent.Seq)
		if parent == nil {
			return jobs.Links{}
		}
		reader := jobs.LinkReader{Rules: c.queue.rules} // the queue's reader still caches the child's headers
		return reader.Read(parent.Subject, parent.Header)
	})
}

// batchOf returns the name of a batch in the tenant of a stored job.
func (c *batchCoordinator) batchOf(seq uint64, text string) jobs.Name {
	job := c.queue.readJob(seq)
	return job.Batches([]string{text})[0].Name
}

// canAct reports whether the batches in entries.Acted still have the failures that the workflow has seen. A redrive of a
// child may have changed them.
func (c *batchCoordinator) canAct(seq uint64, entries *journal.Append) bool {
	for _, acted := range entries.Acted {
		if !c.set.CanAct(c.batchOf(seq, acted.Batch), acted.Failed) {
			return false
		}
	}
	return true
}

// markActed keeps redrives from running the failed children of the batches in entries.Acted.
func (c *batchCoordinator) markActed(seq uint64, entries *journal.Append) {
	for _, acted := range entries.Acted {
		c.set.MarkHandled(c.batchOf(seq, acted.Batch))
		c.scheduleNextStep()
	}
}
