package maintenance

import (
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// step bounds the messages that one operation removes, by number and by size.
type step struct {
	s      *plan.Stream
	before record.StreamState
	limit  uint64
}

func newStep(s *plan.Stream, limit uint64) step {
	return step{s: s, before: s.State(), limit: s.StepLimit(limit)}
}

func (t step) removed() uint64 { return t.before.Messages - t.s.State().Messages }

func (t step) spent() bool {
	return t.removed() >= t.limit || t.before.Bytes-t.s.State().Bytes >= plan.StepBytes
}
