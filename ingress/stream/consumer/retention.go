package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
)

// This file removes the messages that consumers have settled, which means that a consumer is finished with the message, as
// after an ack. The stream's retention policy decides what happens:
//
//   - Limits retention keeps the message.
//   - Work-queue retention removes the message at once.
//   - Interest retention removes the message once no consumer with a matching filter needs it.
//
// For example, the consumers billing and shipping read an interest stream. Message 7 stays when billing acks it, and is
// removed when shipping acks it too.

// settles reports whether the consumers' state machines must report settled messages. Once true, the result stays true for
// the leader's term. A planned update to limits retention may be rolled back, and the messages that were acked in the
// meantime must then still be removed.
func (st *Set) settles() bool {
	st.settled = st.settled || st.Config().Retention != jsapi.LimitsPolicy
	return st.settled
}

// removeSettled plans the removal of the messages that a consumer has settled, if the retention policy allows it.
func (st *Set) removeSettled(seqs []uint64) {
	s, retention := st.Plan(), st.Config().Retention
	for _, seq := range seqs {
		switch retention {
		case jsapi.WorkQueuePolicy:
			s.Remove(seq)
		case jsapi.InterestPolicy:
			if m := s.Planned(seq); m != nil && !st.Needed(seq, m.Subject) {
				s.Remove(seq)
			}
		case jsapi.LimitsPolicy:
		}
	}
}

// Needed reports whether any consumer needs a message in the planned state, which includes uncommitted changes of consumers.
// It is safe to plan a removal from this result, because the removal is applied only if the earlier envelopes with those
// changes are applied. For example, if the deletion of a consumer is never committed, its messages are not removed either.
func (st *Set) Needed(seq uint64, subject string) bool {
	return st.match.any(subject, func(c *consumer) bool { return c.needs(seq, subject) })
}

// needs is Needed for one consumer whose filters match the subject.
func (c *consumer) needs(seq uint64, subject string) bool {
	switch cursor := c.reset; {
	case c.gone:
		return false
	case cursor == nil:
		return c.machine.Needs(seq, subject) != deliver.NeedNo
	case seq < cursor.Next:
		return false
	case seq > cursor.SkipTo:
		return true
	}
	last, _ := source{c}.LastOf(subject, c.reset.SkipTo)
	return last == seq
}

// lowestNeeded returns a sequence below which the consumer needs no message.
func (c *consumer) lowestNeeded() uint64 {
	if c.reset != nil {
		return c.reset.Next
	}
	return c.machine.LowestNeeded()
}

// RetentionChanged is called when an update has planned another retention policy. If the new policy is interest retention,
// it plans the removal of the messages that no consumer needs.
func (st *Set) RetentionChanged() { st.removeUnneededFrom(1) }

// purgeUnwatched plans the removal of all messages if the stream has no consumer, and reports whether it did.
func (st *Set) purgeUnwatched(s *plan.Stream) bool {
	for _, c := range st.consumers {
		if !c.gone {
			return false
		}
	}
	s.PurgeAll()
	return true
}
