package consumer

import (
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// SweepStep bounds the messages that one step of an interest sweep checks.
const SweepStep = 1024

// span is a range of stream sequences, both ends included.
type span struct{ from, to uint64 }

func (r span) empty() bool { return r.from == 0 || r.from > r.to }

// join returns the smallest span that covers both.
func (r span) join(o span) span {
	switch {
	case r.empty():
		return o
	case o.empty():
		return r
	}
	return span{min(r.from, o.from), max(r.to, o.to)}
}

// sweep is the search of an interest stream for messages that no consumer needs any more. A running pass is finished
// before the next begins, so that consumers which come and go cannot keep it from reaching its end. The sweep row holds
// the lowest sequence of both; the next leader searches from there to the end of the stream.
type sweep struct {
	pass   span // what is left of the running pass, as applied; empty if none runs
	queued span
}

// removeUnneededFrom is removeUnneeded up to the end of the stream.
func (st *Set) removeUnneededFrom(from uint64) { st.removeUnneeded(from, math.MaxUint64) }

// removeUnneeded plans the removal of the messages in a range that no consumer needs, if the stream has interest retention.
// The first step goes into the envelope of the change that calls for it, and so does the row for the rest.
func (st *Set) removeUnneeded(from, to uint64) {
	s := st.Plan()
	if s == nil {
		return
	}
	rest := st.sweepStep(s, span{max(from, 1), min(to, s.State().LastSeq)})
	if rest.empty() {
		return
	}
	st.queueSweep(rest)
	st.recordSweep(s, st.sweep.pass)
}

// ResumeSweep continues the sweep that an earlier leader left.
func (st *Set) ResumeSweep(r *record.SweepRow) error {
	at, err := plan.ParseSweepCursor(r.Cursor)
	if err == nil {
		from := max(at.Seq, 1)
		st.queueSweep(span{from, max(from, st.Plan().State().LastSeq)})
	}
	return err
}

func (st *Set) queueSweep(r span) {
	st.sweep.queued = st.sweep.queued.join(r)
	if st.sweep.pass.empty() {
		st.continueSweep(span{})
	}
}

// continueSweep submits the next step of the pass, or the first of the queued one.
func (st *Set) continueSweep(rest span) {
	if rest.empty() {
		rest, st.sweep.queued = st.sweep.queued, span{}
	}
	st.sweep.pass = rest
	if !rest.empty() {
		st.Yield(&sweepOp{set: st})
	}
}

// recordSweep plans the sweep row for what is left of the pass and what is queued.
func (st *Set) recordSweep(s *plan.Stream, rest span) {
	if left := rest.join(st.sweep.queued); left.empty() {
		s.EndSweep(plan.SweepInterest)
	} else {
		s.PutSweep(plan.SweepInterest, plan.SweepCursor{Seq: left.from}.Encode())
	}
}

// sweepStep plans a bounded part of the removals in r and returns the rest.
func (st *Set) sweepStep(s *plan.Stream, r span) (rest span) {
	if st.Target.Import.Open() { // its consumers are still to come
		return span{}
	}
	if r.empty() || st.Config().Retention != jsapi.InterestPolicy || s.State().Messages == 0 || st.purgeUnwatched(s) {
		return span{}
	}
	for left, bytes := s.StepLimit(SweepStep), 0; left > 0 && bytes < plan.StepBytes && !r.empty(); left-- {
		m := s.Next(r.from)
		if m == nil || m.Seq > r.to {
			return span{}
		}
		if !st.Needed(m.Seq, m.Subject) {
			s.Remove(m.Seq)
		}
		r.from, bytes = m.Seq+1, bytes+len(m.Header)+len(m.Payload)
	}
	return r
}

// sweepOp is one step of the running pass.
type sweepOp struct {
	plan.OpBase
	set  *Set
	rest span
}

// Plan implements plan.Op.
func (o *sweepOp) Plan(p *plan.Planner) uint64 {
	st, s := o.set, o.set.Plan()
	o.rest = span{}
	if s == nil || st.Gone {
		return 0
	}
	o.rest = st.sweepStep(s, st.sweep.pass)
	st.recordSweep(s, o.rest)
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *sweepOp) Done(*plan.Planner) { o.set.continueSweep(o.rest) }

// Fail implements plan.Op.
func (o *sweepOp) Fail(bool) {}
