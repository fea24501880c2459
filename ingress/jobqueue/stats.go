package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/control"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// PrepareStats starts to serve JOB.STATS. It rejects the call and returns nil, or returns a function that reads the rows of
// a day and replies. That function may run on any goroutine.
func (q *Queue) PrepareStats(ac *api.Call) (reply func()) {
	if q == nil {
		ac.Error(control.ErrNotAQueue(ac.Req.Stream))
		return nil
	}
	var req jsapi.JobStatsRequest
	var report *stats.Report
	bad := jsapi.DecodeOptional(ac.Body, &req)
	if bad == nil {
		bad = q.control.CheckDuration("since", req.Since)
	}
	if bad == nil {
		report, bad = stats.NewReport(req, q.now())
	}
	if bad != nil {
		ac.Error(bad)
		return nil
	}
	report.Capture(q.rows, q.stats.peekUnsaved(), q.sumJobCounts())
	rows := &indexReader{store: q.group.Store, stream: q.stream.Row.ID, prefix: []byte{0, 0, 0, wholeQueue}}
	return func() {
		if out := report.Build(rows.Each); rows.err == nil {
			ac.Answer(out)
		} else {
			ac.Error(jsapi.WithText(jsapi.CodeClusterNotAvail, "cannot read the statistics: "+rows.err.Error()))
		}
	}
}

// Summary returns the recent counts and the rejected publishes of the queue. They are empty for a nil Queue.
func (q *Queue) Summary() *stats.Summary {
	if q == nil {
		return new(stats.Summary)
	}
	return stats.ReadSummary(q.rows, q.stats.peekUnsaved())
}

// OutputBytes returns the size of the output of the queue's jobs, or 0 for a nil Queue.
func (q *Queue) OutputBytes() uint64 {
	if q == nil {
		return 0
	}
	return q.outputs.store.Bytes()
}

// Totals returns what the queue has counted since this leader loaded it, or nil for a nil Queue.
func (q *Queue) Totals() *stats.Totals {
	if q == nil {
		return nil
	}
	totals := q.stats.table.Totals()
	totals.SkippedFirings = q.stream.SkippedFirings
	totals.OldestLateFiring = q.late.oldestAge()
	return totals
}
