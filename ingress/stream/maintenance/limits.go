package maintenance

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// LimitStep bounds the messages that one step removes when limits were lowered,
// limitRows the subjects that it looks at.
const (
	LimitStep = 1024
	limitRows = 8192
)

// limitCursor is how far lowered limits are applied.
type limitCursor struct {
	after    string // subjects up to it are done
	subjects bool   // all subjects are done
}

// shrink plans the removal of what a stream's limits do not allow, at most a step;
// more says that there may be more to do from next on.
func shrink(s *plan.Stream, cfg *jsapi.StreamConfig, at limitCursor) (next limitCursor, more bool) {
	step := newStep(s, LimitStep)
	if n := cfg.MaxMsgsPer; n > 0 && !at.subjects {
		at, more = shrinkSubjects(s, uint64(n), at, step)
		if more {
			return at, true
		}
	}
	at.subjects = true
	if cfg.Discard != jsapi.DiscardOld {
		return at, false // what is there stays; nothing new is taken
	}
	above := func() bool {
		st := s.State()
		tooManyMessages := cfg.MaxMsgs > 0 && st.Messages > uint64(cfg.MaxMsgs)
		tooManyBytes := cfg.MaxBytes > 0 && st.Bytes > uint64(cfg.MaxBytes)
		return st.Messages > 0 && (tooManyMessages ||
			tooManyBytes)
	}
	for above() {
		if step.spent() {
			return at, true
		}
		if !s.Evict(s.State().FirstSeq) {
			break
		}
	}
	return at, false
}

// shrinkSubjects is shrink for the limit of each subject.
func shrinkSubjects(s *plan.Stream, n uint64, at limitCursor, step *step) (next limitCursor, more bool) {
	over, after, end := s.SubjectsAbove(n, at.after, limitRows)
	for _, subject := range over {
		for st := s.SubjectStat(subject); st.Count > n; st = s.SubjectStat(subject) {
			if step.spent() {
				return at, true
			}
			if !s.RemoveOldest(s.FirstOf(subject, st.First)) {
				break
			}
		}
		at.after = subject
	}
	at.after = after
	return at, !end
}

func (c limitCursor) encode() []byte {
	out := plan.SweepCursor{After: c.after}
	if c.subjects {
		out.Seq = 1
	}
	return out.Encode()
}

// limitOp goes on with limits that an update lowered, a bounded step at a time. A
// sweep row stands for it until it is done, so that the next leader goes on. The last
// one that began is the one that counts.
type limitOp struct {
	plan.OpBase
	t    *Tasks
	run  uint64
	at   limitCursor
	next limitCursor
	more bool
}

// ApplyLimits plans the first step of removing what the planned limits do not allow. If more is left, it returns
// a function that continues; call it once the step is applied.
func (t *Tasks) ApplyLimits(s *plan.Stream) (rest func()) {
	next, more := shrink(s, t.st.Config(), limitCursor{})
	if !more {
		return nil
	}
	op := &limitOp{t: t, run: t.beginLimits(), at: next}
	s.PutSweep(plan.SweepLimits, next.encode())
	return func() { t.st.Yield(op) }
}

// beginLimits makes the limits that are applied from now on the ones that count.
func (t *Tasks) beginLimits() (run uint64) {
	t.limiting++
	return t.limiting
}

// Plan implements plan.Op.
func (o *limitOp) Plan(p *plan.Planner) uint64 {
	s := o.t.st.Plan()
	o.more = false
	if s == nil || o.t.st.Gone || o.run != o.t.limiting {
		return 0
	}
	o.next, o.more = shrink(s, o.t.st.Config(), o.at)
	if o.more {
		s.PutSweep(plan.SweepLimits, o.next.encode())
	} else {
		s.EndSweep(plan.SweepLimits)
	}
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *limitOp) Done(*plan.Planner) {
	if o.more {
		o.t.st.Yield(&limitOp{t: o.t, run: o.run, at: o.next})
	}
}

// Fail implements plan.Op.
func (o *limitOp) Fail(bool) {}
