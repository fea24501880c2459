package control

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// labelCursor returns the cursor for the labels of a request, or nil if it has none.
func labelCursor(req *jsapi.JobListRequest) *labelindex.Cursor {
	if req.Labels == "" {
		return nil
	}
	return labelindex.Select(req.Labels, jobs.TenantName(req.Tenant))
}

// labelSource is a source over the messages of a queue, its dead letters or its history that a cursor finds. Without a
// cursor, it has all messages.
func labelSource(s *plan.Stream, cursor *labelindex.Cursor, add func(seq uint64)) source {
	if cursor == nil {
		return scanSource(s, "", add)
	}
	rows := s.JobRows(0)
	return func(from uint64) (uint64, int) {
		seq, next := cursor.Next(rows, max(from, s.State().FirstSeq))
		if seq != 0 {
			add(seq)
		}
		return next, 1
	}
}

// checkScope returns an error if a selection by label has matched the job of a tenant without asking for that.
func checkScope(req *jsapi.JobListRequest, job *jsapi.JobInfo) *jsapi.Error {
	if req.Labels != "" && job.Tenant != req.Tenant && !req.AllTenants {
		return jsapi.ErrAllTenantsRequired()
	}
	return nil
}

// labelCountSource is the source of the counts of a selection by label. It reads the stored jobs, and for viewSummary then
// the dead letters.
func (o *listOp) labelCountSource(s *plan.Stream) source {
	q, counted := o.queue, 0
	o.page.Counts = map[jsapi.JobState]uint64{}
	o.page.Paused = o.req.View == viewSummary && q.env.Index.Paused()
	count := func(job *jsapi.JobInfo) {
		if o.selectsAttributes(job) {
			o.page.Counts[job.State]++
			counted++
		}
	}
	current := labelSource(s, labelCursor(&o.req), func(seq uint64) {
		if m := s.Planned(seq); m != nil {
			o.bytes += len(m.Header) + len(m.Payload)
			count(q.describeJob(s, m))
		}
	})
	lettersFollow := o.req.View == viewSummary
	return func(from uint64) (uint64, int) {
		next, _ := current(from)
		switch {
		case counted > jsapi.MaxCountedByLabel && o.req.View == viewSummary:
			o.err = badRequest("the labels select more than %d jobs, which is too many to count: select fewer",
				jsapi.MaxCountedByLabel)
		case counted > jsapi.MaxCountedByLabel:
			o.page.Partial, next = true, 0
		case next == 0 && lettersFollow:
			current, lettersFollow, next = o.endedSource(jsapi.JobDead, count), false, 1
		}
		return next, 0
	}
}
