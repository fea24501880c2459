package leader

import "github.com/holdfast-mq/holdfast/ingress/plan"

// SubmitBackground is Group.Submit for an operation that needs the stream to stay loaded.
func (st *Stream) SubmitBackground(op plan.Op) {
	if !st.Postpone(op) {
		st.SubmitReply(op)
	}
}

// Yield is Group.Yield for such an operation.
func (st *Stream) Yield(op plan.Op) {
	st.background++
	st.Group.Post(func() {
		st.background--
		st.SubmitBackground(op)
	})
}

// SubmitReply is SubmitBackground for a step of a request that only this leader can answer. A pause does not hold it up.
func (st *Stream) SubmitReply(op plan.Op) { st.Group.Submit(st.hold(op)) }

// YieldReply is Yield for such a step.
func (st *Stream) YieldReply(op plan.Op) { st.Group.Yield(st.hold(op)) }

// Postpone keeps a step of background work while the stream is paused, and reports whether it did. If the stream moves, the
// step is dropped, and the new owner continues from the stored rows as a new leader would.
func (st *Stream) Postpone(op plan.Op) bool {
	if st.Paused && !st.Detached {
		st.postponed = append(st.postponed, op)
	}
	return st.Paused
}

// Unpause ends a pause, and submits the postponed steps.
func (st *Stream) Unpause() {
	ops := st.postponed
	st.Paused, st.postponed = false, nil
	for _, op := range ops {
		st.SubmitBackground(op)
	}
}

// Retain keeps the stream loaded and in its group until release is called.
func (st *Stream) Retain() (release func()) {
	st.background++
	return func() { st.background-- }
}

// Settled reports whether all changes of the stream are applied, and no operation or read of it is open.
func (st *Stream) Settled() bool {
	p := st.Group.Planner
	return st.background == 0 && st.ChangedAt <= p.AppliedEnvelope() && p.Settled(st.Row.ID)
}

func (st *Stream) hold(op plan.Op) *backgroundOp {
	st.background++
	return &backgroundOp{op, st}
}

// backgroundOp counts in Stream.background until it is done. Fail does not end it: it may still be applied.
type backgroundOp struct {
	plan.Op

	st *Stream
}

// Done implements plan.Op.
func (o *backgroundOp) Done(p *plan.Planner) {
	o.Op.Done(p)
	o.st.background--
}
