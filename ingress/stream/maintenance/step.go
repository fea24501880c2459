package maintenance

import (
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// step bounds the messages that one operation reads or removes, by number and by size.
type step struct {
	s      *plan.Stream
	before record.StreamState
	limit  uint64
	// What count was given. An operation that also stores messages cannot go by the stream's counters.
	messages, bytes uint64
}

func newStep(s *plan.Stream, limit uint64) *step {
	return &step{s: s, before: s.State(), limit: s.StepLimit(limit)}
}

func (t *step) count(m *record.Message) {
	t.messages++
	t.bytes += plan.StoredSize(m.Subject, m.Header, m.Payload)
}

func (t *step) spent() bool {
	now := t.s.State()
	messages := max(t.messages, t.before.Messages-min(now.Messages, t.before.Messages))
	bytes := max(t.bytes, t.before.Bytes-min(now.Bytes, t.before.Bytes))
	return messages >= t.limit || bytes >= plan.StepBytes
}
