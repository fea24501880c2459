package publish

import (
	"github.com/holdfast-mq/holdfast/clients/go/cron"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

func timetableOf(t *timeline.Timeline, pattern cron.Pattern, stored int64) schedule.Timetable {
	return schedule.Timetable{Pattern: pattern, Stored: stored, Timeline: t}
}

// correctedTTL is ttlTimer, postponed by the time that the cluster clock has skipped since the message was stored.
func correctedTTL(t *timeline.Timeline, m *record.Message) record.Timer {
	timer := ttlTimer(m)
	if timer.At != 0 {
		timer.At = jsapi.After(timer.At, t.Skipped(m.Time))
	}
	return timer
}

// CorrectTimer returns the timer that a message should have in place of the given one, which may have been set before the
// clock was corrected. Its At is 0 if the message needs none.
func (a *Appender) CorrectTimer(s *plan.Stream, m *record.Message, timer record.Timer) record.Timer {
	t := s.Timeline()
	switch {
	case !t.Affects(m.Time):
		return timer
	case timer.Kind == TimerTTL:
		timer.At = max(timer.At, correctedTTL(t, m).At)
		return timer
	}
	pattern, err := patternOf(dialectOf(a.target.Config), m)
	if err != nil {
		return timer
	}
	var firings jobs.Firings
	if a.target.jobs != nil {
		firings = jobs.Schedules{Rows: s.JobRows(wholeQueue)}.Get(m.Seq)
	}
	due := timetableOf(t, pattern, m.Time).Corrected(timer.At, max(firings.Last, firings.SkippedAt))
	if due == timer.At {
		return timer
	}
	return nextTimer(t, m, due)
}
