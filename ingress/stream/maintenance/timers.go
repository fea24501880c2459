package maintenance

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// timerStep bounds the timers that one step fires.
	timerStep = 512
	// timerPause is the least time between two steps of a stream that has no backlog, so that timers which fall due
	// close together share an envelope.
	timerPause = int64(50 * time.Millisecond)
)

// messageTimers fires the per-message timers of a stream. It waits for the earliest one only.
type messageTimers struct {
	tasks     *Tasks
	at        int64 // as set in the group's timers
	running   bool  // a step is on its way
	notBefore int64
	review    review
}

func (m *messageTimers) set(at int64) {
	if at != m.at {
		m.at = at
		m.tasks.g.Timers.Set(m, at)
	}
}

// watch waits for the earliest planned timer.
func (m *messageTimers) watch(s *plan.Stream) {
	if m.running || s == nil {
		return
	}
	at := s.NextTimer()
	if at != 0 && m.needsReview() {
		at = 1
	}
	if at != 0 {
		at = max(at, m.notBefore)
	}
	m.set(at)
}

// Due implements leader.Timer.
func (m *messageTimers) Due(now int64) {
	t := m.tasks
	m.at = 0
	switch {
	case t.st.Gone:
	case !t.loaded:
		t.load()
	case t.timersWait(now) && !m.needsReview():
		m.notBefore = now + untrustedWait
		m.set(m.notBefore)
	default:
		m.running = true
		t.st.SubmitBackground(&timerOp{t: t})
	}
}

// fireUntil returns the time up to which timers may fire. It is before now while the clock is in doubt and a timer could
// delete a message; a job queue then fires the schedules that precede its first TTL. No timer fires during an import,
// because a marker or a firing would take a sequence.
func (t *Tasks) fireUntil(now int64) int64 {
	s := t.st.Plan()
	switch cfg := t.st.Config(); {
	case s == nil || t.st.Target.Import.Open():
		return 0
	case !cfg.AllowMsgTTL || t.runner.agesTrusted():
		return now
	case !cfg.IsJobQueue():
		return 0
	}
	unread, more := s.ScanTimers(record.Timer{}, func(timer record.Timer) {
		if timer.Kind == publish.TimerTTL {
			now = min(now, timer.At-1)
		}
	})
	if more {
		return min(now, unread.At-1)
	}
	return now
}

// timersWait reports whether the earliest timer is due and may not fire.
func (t *Tasks) timersWait(now int64) bool {
	until := t.fireUntil(now)
	return until == 0 || (until < now && until < t.st.Plan().NextTimer())
}

// timerOp fires a bounded number of timers.
type timerOp struct {
	plan.OpBase
	t      *Tasks
	out    publish.Appender
	now    int64
	moved  bool
	review review
	fired  [outcomes]uint64
}

// Plan implements plan.Op.
func (o *timerOp) Plan(p *plan.Planner) uint64 {
	t := o.t
	o.out.Begin(p, t.st.Target)
	o.now, o.moved, o.fired = p.Now(), false, [outcomes]uint64{}
	o.review = t.timers.review
	s := t.st.Plan()
	if s == nil || t.st.Gone {
		return 0
	}
	before, step, until := s.NextTimer(), newStep(s, timerStep), t.fireUntil(o.now)
	if before > until && t.timers.needsReview() {
		o.reviewSchedules(s, step)
		o.moved = true
		return s.Rests()
	}
	s.FireTimers(until, step.spent, func(timer record.Timer, m *record.Message) {
		step.count(m)
		if corrected := o.out.CorrectTimer(s, m, timer); corrected != timer {
			s.MoveTimer(corrected)
			return
		}
		switch timer.Kind {
		case publish.TimerTTL:
			if t.st.Config().AllowMsgTTL { // a stream with schedules also has timers for imported and restored TTLs
				t.expire(s, m, &o.out, step)
			}
		case publish.TimerSchedule:
			o.fire(s, m, timer.At, step)
		default:
			p.Fatal(&plan.RowError{Stream: s.ID, Err: fmt.Errorf("%w: timer of kind %d", record.ErrFormat, timer.Kind)})
		}
	})
	o.moved = step.messages > 0 || s.NextTimer() != before
	return s.Rests()
}

// Done implements plan.Op.
func (o *timerOp) Done(p *plan.Planner) {
	t := o.t
	o.out.Done(p)
	o.countFirings()
	s := t.st.Plan()
	t.timers.review = o.review
	if s != nil && o.moved && s.NextTimer() != 0 && (s.NextTimer() <= o.now || t.timers.needsReview()) {
		t.st.Yield(&timerOp{t: t})
		return
	}
	t.timers.running, t.timers.notBefore = false, o.now+timerPause
	t.timers.watch(s)
}

// Fail implements plan.Op.
func (o *timerOp) Fail(bool) {}
