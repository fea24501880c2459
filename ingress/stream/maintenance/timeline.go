package maintenance

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// expiry returns when something that was stored at the given time has reached an age.
func (t *Tasks) expiry(stored, age int64) int64 {
	return jsapi.After(t.g.Clock.Timeline().Shift(stored), age)
}

// FollowOffset makes every stream review its schedules if the offset of the clock has risen. Timers that are early correct
// themselves when they fall due, but a cron timer may also be late.
func (r *Runner) FollowOffset() {
	offset := r.g.Clock.Timeline().Ahead()
	if offset == r.offset {
		return
	}
	r.offset = offset
	for _, timer := range r.g.Timers.All() {
		if m, ok := timer.(*messageTimers); ok {
			m.set(1)
		}
	}
}

// review is how far the timers of a stream have been checked against an offset.
type review struct {
	offset int64
	next   record.Timer
	done   bool
}

// needsReview reports whether some timers of the stream may have been set for an earlier offset.
func (m *messageTimers) needsReview() bool {
	offset := m.tasks.g.Clock.Timeline().Ahead()
	return offset != 0 && (m.review.offset != offset || !m.review.done)
}

// reviewSchedules corrects the timers of the schedules among a bounded number of timers.
func (o *timerOp) reviewSchedules(s *plan.Stream, step *step) {
	if offset := s.Timeline().Ahead(); o.review.offset != offset {
		o.review = review{offset: offset}
	}
	if cfg := o.t.st.Config(); !cfg.AllowSchedules && !cfg.IsJobQueue() {
		o.review.done = true
		return
	}
	var schedules []record.Timer
	next, more := s.ScanTimers(o.review.next, func(timer record.Timer) {
		if timer.Kind == publish.TimerSchedule {
			schedules = append(schedules, timer)
		}
	})
	o.review.next, o.review.done = next, !more
	for _, timer := range schedules {
		if step.spent() {
			o.review.next, o.review.done = timer, false
			return
		}
		if m := s.Planned(timer.Seq); m != nil {
			step.count(m)
			if corrected := o.out.CorrectTimer(s, m, timer); corrected != timer {
				s.ReplaceTimer(timer, corrected)
			}
		}
	}
}
