package leader

import "github.com/holdfast-mq/holdfast/ingress/plan"

// Kinds of due rows.
const (
	// DueAge: a stream's oldest message may have reached max_age. A lower bound: it
	// is written again for a later time when it was too early.
	DueAge uint8 = 1
	// DueConsumer: a consumer may have been inactive for its threshold; a lower bound too.
	DueConsumer uint8 = 2
)

// WriteDue plans a due row of the stream.
func (st *Stream) WriteDue(kind uint8, bucket int64, ticket uint64) {
	st.SubmitBackground(&dueOp{st: st, kind: kind, bucket: bucket, ticket: ticket})
}

// dueOp writes a due row.
type dueOp struct {
	plan.OpBase
	st     *Stream
	kind   uint8
	bucket int64
	ticket uint64
}

// Plan implements plan.Op.
func (o *dueOp) Plan(p *plan.Planner) uint64 {
	s := o.st.Plan()
	if s == nil || o.st.Gone {
		return 0
	}
	s.Due(o.kind, o.bucket, o.ticket)
	return p.Tick()
}

// Done implements plan.Op.
func (o *dueOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *dueOp) Fail(bool) {}
