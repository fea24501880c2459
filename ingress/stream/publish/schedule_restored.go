package publish

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/outcome"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// AdvanceSchedule makes the restored schedule m continue after its latest firing; see outcome.Fired.
// If the job of that firing is unfinished, the schedule repeats the firing. A schedule without a further firing is removed.
// The schedule keeps the timer of its backup; see postponeRestored.
func AdvanceSchedule(s *plan.Stream, m *record.Message, fired *outcome.Outcome) {
	pattern, err := patternOf(schedule.Jobs, m)
	if err != nil {
		return
	}
	t, rows := s.Timeline(), jobs.Schedules{Rows: s.JobRows(wholeQueue)}
	firings, last := rows.Get(m.Seq), fired.Last.ScheduledAt.UnixNano()+t.Ahead()
	due := cmp.Or(firings.Next, firstFiring(t, pattern, m))
	isEarlier := last+int64(time.Millisecond) <= due // see stampFiring
	// A schedule that was created again after its purge has not had the firing that was due in between.
	wasMissed := !fired.Earliest.IsZero() && fired.Earliest.UnixNano()+t.Ahead() > due
	if isEarlier || wasMissed || (fired.Unfinished && last <= due) {
		return
	}
	firings.Last, firings.Next = max(last, due), timetableOf(t, pattern, m.Time).Next(last, last)
	if firings.Next == noFiring {
		s.Remove(m.Seq)
		return
	}
	if fired.Unfinished {
		firings.Next = last
	}
	rows.Put(m.Seq, firings)
}

// postponeRestored moves a timer that AdvanceSchedule has left behind, and reports whether the timer is such a one.
func (a *Appender) postponeRestored(s *plan.Stream, m *record.Message, due int64) bool {
	if a.target.jobs == nil {
		return false
	}
	firings := jobs.Schedules{Rows: s.JobRows(wholeQueue)}.Get(m.Seq)
	if due > firings.Last || due >= firings.Next {
		return false
	}
	s.MoveTimer(nextTimer(s.Timeline(), m, firings.Next))
	return true
}
