package leader

import "github.com/holdfast-mq/holdfast/ingress/plan"

// Kinds of due rows. A due row is a stored timer, which makes any later leader check a stream or consumer at that time.
const (
	// DueAge says that a stream's oldest message may have reached max_age. If the row falls due too early, it is written
	// again for a later time.
	DueAge uint8 = 1
	// DueConsumer says that a consumer may have been inactive for its threshold. It too may fall due early.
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
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *dueOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *dueOp) Fail(bool) {}
