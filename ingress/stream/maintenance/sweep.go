package maintenance

import "github.com/holdfast-mq/holdfast/ingress/plan"

// SweepStep bounds the dead rows that one step of a sweep removes, sweepLook the
// subjects that it looks at without removing anything of them.
const (
	SweepStep = 1024
	sweepLook = 4096
)

// sweepOp removes a bounded number of dead rows, and the next ones after it. Its
// cursor is a row, so that the next leader goes on. The last one that began is the one
// that counts: it begins where the rows of a later purge do.
type sweepOp struct {
	plan.OpBase
	t    *Tasks
	run  uint64
	at   plan.SweepCursor
	next plan.SweepCursor
	more bool
}

// Sweep begins to remove dead rows from a cursor on.
func (t *Tasks) Sweep(at plan.SweepCursor) {
	t.sweeping++
	t.st.SubmitBackground(&sweepOp{t: t, run: t.sweeping, at: at})
}

// Plan implements plan.Op.
func (o *sweepOp) Plan(*plan.Planner) uint64 {
	s := o.t.st.Plan()
	o.more = false
	if s == nil || o.t.st.Gone || o.run != o.t.sweeping {
		return 0
	}
	o.next, o.more = s.Sweep(o.at, plan.SweepLimit{Rows: SweepStep, Subjects: sweepLook})
	return s.Rests()
}

// Done implements plan.Op.
func (o *sweepOp) Done(*plan.Planner) {
	if o.more {
		o.t.st.Yield(&sweepOp{t: o.t, run: o.run, at: o.next})
	}
}

// Fail implements plan.Op.
func (o *sweepOp) Fail(bool) {}
