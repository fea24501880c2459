package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// submit plans the operation. If it creates a consumer whose start has to be searched for, it does that first.
func (o *createConsumerOp) submit() {
	st, cfg := o.set, &o.req.Config
	searches := cfg.DeliverPolicy == jsapi.DeliverLast || cfg.DeliverPolicy == jsapi.DeliverLastPerSubject ||
		cfg.DeliverPolicy == jsapi.DeliverByStartTime
	old := st.consumers[cfg.Name]
	exists := old != nil && !old.gone
	if !searches || exists {
		st.SubmitCall(o, o.ac)
		return
	}
	var cur record.ConsumerState
	from := startOf(cfg, st.Config())
	o.ac.Read(st.Plan(), func(s *plan.Stream) { cur = deliver.Begin(positions{s}, from) }, func() {
		o.found = &cur
		st.SubmitCall(o, o.ac)
	})
}

// cursor returns the cursor of the new consumer.
func (o *createConsumerOp) cursor(s *plan.Stream, cfg *jsapi.ConsumerConfig) record.ConsumerState {
	if last := s.Applied().LastSeq; cfg.Direct && cfg.OptStartSeq > last { // the reply shows that the stream is shorter
		return deliver.Begin(positions{s}, deliver.Start{Policy: jsapi.DeliverNew})
	}
	if o.found == nil {
		return deliver.Begin(positions{s}, startOf(cfg, o.set.Config()))
	}
	// Messages may have left since the search.
	cur := deliver.Begin(positions{s}, deliver.Start{Policy: jsapi.DeliverByStartSequence, Seq: o.found.Next})
	cur.SkipTo = o.found.SkipTo
	return cur
}

// positions implements deliver.Positions.
type positions struct{ s *plan.Stream }

// First implements deliver.Positions.
func (p positions) First() uint64 { return p.s.Applied().FirstSeq }

// Last implements deliver.Positions.
func (p positions) Last() uint64 { return p.s.Applied().LastSeq }

// LastMatch implements deliver.Positions.
func (p positions) LastMatch(filters []string) (last uint64, ok bool) {
	if len(filters) == 0 {
		filters = []string{">"}
	}
	for _, f := range filters {
		if seq, found := p.s.AppliedLast(f); found && seq >= last {
			last, ok = seq, true
		}
	}
	return last, ok
}

// FirstMatch implements deliver.Positions.
func (p positions) FirstMatch(filters []string) (first uint64, ok bool) {
	for _, f := range filters {
		if m := p.s.AppliedNext(p.First(), f); m != nil && (!ok || m.Seq < first) {
			first, ok = m.Seq, true
		}
	}
	return first, ok
}

// LowestLast implements deliver.Positions.
func (p positions) LowestLast(filters []string) (uint64, bool) { return p.s.AppliedLowestLast(filters) }

// AtTime implements deliver.Positions.
func (p positions) AtTime(t int64) (uint64, bool) { return p.s.AppliedAt(t) }
