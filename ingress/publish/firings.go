package publish

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/schedule"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// noteFiring records a firing of the schedule seq, and its next one, if the stream is a job queue.
func (a *Appender) noteFiring(s *plan.Stream, seq uint64, outcome Firing, next int64) {
	t := a.target
	if t.jobs == nil || t.Require != nil && t.Require(jsapi.JobControlLevel, "") != nil || s.Planned(seq) == nil {
		return
	}
	rows := jobs.Schedules{Rows: s.JobRows(0)}
	firings := rows.Get(seq)
	if firings.Next = next; outcome == FiringStored {
		firings.Last = a.p.Now()
	}
	rows.Put(seq, firings)
}

// NextFiring estimates when the schedule m of a job queue fires next, and returns 0 if it never does. known is the time
// that its last firing has computed, or 0.
func NextFiring(m *record.Message, known, now int64) int64 {
	pattern, err := patternOf(schedule.Jobs, m)
	if err != nil {
		return known
	}
	next := cmp.Or(known, firstFiring(pattern, m))
	if next != 0 && next < now {
		next = cmp.Or(pattern.Next(next, now), next)
	}
	if nextTimer(m, next).Kind != TimerSchedule {
		return 0
	}
	return next
}
