package publish

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/late"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// resolveDuplicateFiring handles the firing of the schedule seq that was due at a wall time, and has found the unfinished
// job holder. It ends that job's backoff, which would otherwise suppress the schedule for hours. If the job has failed, the
// firing is kept as a late one. Otherwise it is skipped.
func (a *Appender) resolveDuplicateFiring(s *plan.Stream, seq, holder uint64, at int64) Firing {
	queue := a.target.jobs
	if queue == nil {
		return FiringDuplicate
	}
	hasFailed := queue.RetryNow(holder) || queue.HasFailed(holder)
	reason := fmt.Sprintf("job %d had not finished", holder)
	if hasFailed && queue.AllowsLateFirings() && a.recordsFirings(s, seq) {
		if queue.LateFirings().Add(seq, holder, at) == 0 {
			return FiringLate
		}
		reason += fmt.Sprintf(", and %d firings were late already", late.Max)
	}
	a.recordSkippedFirings(s, seq, 1, reason)
	return FiringDuplicate
}

// FireLate enqueues the oldest late firing of the schedule m of a job queue, unless its late firings wait for a job or
// it is paused. After an error, the firing is still ready.
func (a *Appender) FireLate(s *plan.Stream, m *record.Message, read func(*record.Message)) *jsapi.Error {
	store := a.target.jobs.LateFirings()
	waiting := store.Get(m.Seq)
	if len(waiting.Times) == 0 || waiting.Job != late.Ready || schedule.IsPaused(m.Subject, m.Header) {
		return nil
	}
	if a.target.lowOnDisk() {
		return jsapi.ErrLowDiskSpace()
	}
	firings := jobs.Schedules{Rows: s.JobRows(wholeQueue)}.Get(m.Seq)
	o := a.composeFiring(s, m, nextFiring(s.Timeline(), m, firings, a.planner.Now()), read)
	o.stampFiring(waiting.Times[0])
	outcome, err := a.appendFiring(s, o)
	if err != nil || !a.recordsFirings(s, m.Seq) { // a limit may have removed the schedule
		return err
	}
	a.recordFiring(s, m.Seq, outcome, firings.Next)
	if outcome == FiringStored {
		waiting.Times = waiting.Times[1:]
	}
	if _, isUnique := jsapi.HeaderGet(o.header, jsapi.HdrJobUnique); isUnique && s.Planned(o.ack.Seq) != nil {
		waiting.Job = o.ack.Seq
	}
	store.Take(m.Seq)
	store.Add(m.Seq, waiting.Job, waiting.Times...)
	return nil
}
