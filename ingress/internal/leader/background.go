package leader

import "github.com/holdfast-mq/holdfast/ingress/plan"

// SubmitBackground is Group.Submit for an operation that needs the stream to stay loaded.
func (st *Stream) SubmitBackground(op plan.Op) { st.Group.Submit(st.hold(op)) }

// Yield is Group.Yield for such an operation.
func (st *Stream) Yield(op plan.Op) { st.Group.Yield(st.hold(op)) }

// Settled reports whether all changes of the stream are applied, and no operation or read of it is open.
func (st *Stream) Settled() bool {
	p := st.Group.Planner
	return st.background == 0 && st.ChangedAt <= p.AppliedTick() && p.Settled(st.Row.ID)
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
