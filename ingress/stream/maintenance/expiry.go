package maintenance

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

// minAgeDue bounds how often the due row of a stream is written anew.
const minAgeDue = int64(time.Second)

// maxAge returns the stream's max_age, or 0 while it is being imported: the import must be able to count its messages.
func (t *Tasks) maxAge() int64 {
	if t.st.Target.Import.Open() {
		return 0
	}
	return int64(t.st.Config().MaxAge)
}

// ResumeAge plans the due row for max_age in the envelope that ends an import.
func (t *Tasks) ResumeAge(s *plan.Stream) {
	t.ageDue = 0
	t.Age(s, 0)
}

// ForgetAgeRow is called after a rebuild if the operations that store messages do not plan their due row again.
func (t *Tasks) ForgetAgeRow() { t.ageDue = 0 }

// watchAge keeps the timer of max_age on the oldest message, and a due row behind
// it so that the next leader comes back to a stream that nobody touches.
func (t *Tasks) watchAge() {
	age := t.maxAge()
	s := t.st.Plan()
	if s == nil || age <= 0 {
		t.g.Timers.Set(t, 0)
		return
	}
	if oldest := t.aged.oldest(s.Applied()); oldest == 0 {
		t.g.Timers.Set(t, 0)
	} else if !t.expiring {
		t.g.Timers.Set(t, t.expiry(oldest, age))
	}
	// What is planned counts here: its envelope has no due row if there was one at that time.
	if due := t.nextAge(s, t.g.Term.Now()); due != 0 && (t.ageDue == 0 || due < t.ageDue) && t.g.Planner.Planning() {
		t.ageDue = due // earlier: max_age was lowered
		t.st.WriteDue(leader.DueAge, t.ageDue, 0)
	}
}

// AgeRowDue is called when the due row for max_age of this time has come due.
func (t *Tasks) AgeRowDue(bucket int64) {
	if t.ageDue == bucket {
		t.ageDue = 0
	}
	t.watchAge()
}

// nextAge is for when the due row of the planned messages is, 0 if they need none.
func (t *Tasks) nextAge(s *plan.Stream, now int64) int64 {
	age := t.maxAge()
	if age <= 0 {
		return 0
	}
	oldest := t.aged.oldest(s.State())
	if oldest == 0 {
		return 0
	}
	return max(t.expiry(oldest, age), now+minAgeDue)
}

// Age implements publish.Ages: a message comes with the due row that brings the next leader back to it.
func (t *Tasks) Age(s *plan.Stream, due int64) int64 {
	if due == 0 && t.ageDue == 0 {
		due = t.nextAge(s, t.g.Clock.Now())
		t.ageDue = due
	}
	if due != 0 {
		s.Due(leader.DueAge, due, 0)
	}
	return due
}

// Due implements leader.Timer: the oldest message may have expired.
func (t *Tasks) Due(now int64) {
	switch {
	case t.st.Gone, t.expiring:
	case !t.loaded:
		t.load()
	case !t.runner.agesTrusted():
		t.g.Timers.Set(t, now+untrustedWait)
	default:
		t.expiring = true
		t.st.SubmitBackground(&expireOp{t: t})
	}
}

// untrustedWait is the pause between two looks at messages past max_age while the
// clock is not believed.
const untrustedWait = int64(time.Second)

// expireStep bounds the messages that one step of expiry removes.
const expireStep = 1024

// expireOp removes messages past max_age, a bounded step at a time.
type expireOp struct {
	plan.OpBase
	t    *Tasks
	more bool
	// For a stream with messages that are exempt.
	cursor ageCursor
	out    publish.Appender
}

// Plan implements plan.Op.
func (o *expireOp) Plan(p *plan.Planner) uint64 {
	s, age := o.t.st.Plan(), o.t.maxAge()
	o.more, o.cursor = false, o.t.aged
	o.out.Begin(p, o.t.st.Target)
	if s == nil || o.t.st.Gone || age <= 0 || !o.t.runner.agesTrusted() {
		return 0
	}
	if o.t.st.Target.HasExemptMessages() {
		o.expireAround(s, p.Now()-age)
		return s.Rests()
	}
	now, step := p.Now(), newStep(s, expireStep)
	for st := s.State(); st.Messages > 0 && o.t.expiry(st.FirstTime, age) <= now; st = s.State() {
		o.more = step.spent()
		if o.more || !o.expireFirst(s, step) {
			break
		}
	}
	return s.Rests() // if nothing went here, what would have gone is on its way out
}

// expireFirst removes the oldest message, and reports whether it could.
func (o *expireOp) expireFirst(s *plan.Stream, step *step) bool {
	if o.t.st.ExpireJob == nil {
		return s.Remove(s.State().FirstSeq)
	}
	m := s.Planned(s.State().FirstSeq)
	if m != nil {
		step.count(m)
		o.t.expire(s, m, &o.out, step)
	}
	return m != nil
}

// Done implements plan.Op.
func (o *expireOp) Done(p *plan.Planner) {
	o.out.Done(p)
	o.t.aged = o.cursor
	if o.more {
		o.t.st.Yield(&expireOp{t: o.t})
		return
	}
	o.t.expiring = false
	o.t.watchAge()
}

// Fail implements plan.Op.
func (o *expireOp) Fail(bool) {}
