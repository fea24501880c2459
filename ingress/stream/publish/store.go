package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// planMessage writes a message that has passed its checks into the open envelope, with its side effects: the removal of a
// replaced job, evictions, the quota and the expiry time. It sets o.ack.Seq.
func (o *Op) planMessage(p *plan.Planner, s *plan.Stream) {
	if o.replacedSeq != 0 {
		o.target.jobs.Replace(o.replacedSeq)
	}
	if rule := o.target.republishRule; rule != nil {
		o.toRepublish = &pendingRepublish{rule: rule, previousSeq: s.SubjectStat(o.subject).Last}
	}
	stored := o.storeAndEvict(p, s)
	if stored == nil {
		o.toRepublish = nil
	} else if o.toRepublish != nil {
		o.toRepublish.message = stored
	}
	if o.message != nil {
		o.target.jobs.Digests().Start(o.ack.Seq, o.message)
	}
	o.updateQuota(s)
	if o.target.Ages != nil {
		o.expiryDue = o.target.Ages.Age(s, o.expiryDue)
	}
	o.wasPlanned = true
}

// storeAndEvict adds the message to the envelope, and removes the messages that its rollup and the stream's limits evict.
// It returns the stored message, or nil if it was removed at once because no consumer needs it.
func (o *Op) storeAndEvict(p *plan.Planner, s *plan.Stream) *record.Message {
	rollupKind := ""
	if len(o.parsed.Rollup) > 0 {
		rollupKind, _ = o.parsed.RollupKind()
	}
	if rollupKind == jsapi.RollupAll {
		s.PurgeAll()
	}
	id := ""
	if len(o.parsed.MsgID) > 0 && o.target.Config.Duplicates > 0 {
		id = o.dedupKey()
	}
	before := s.State()
	header, payload := o.header, o.payload
	unwanted := o.lacksInterest(s) // it is stored empty and removed again, to use up its sequence and its ID
	if unwanted {
		header, payload = nil, nil
	}
	m := o.addToStoreBatch(s, header, payload, id)
	o.ack.Seq = m.Seq
	if rollupKind == jsapi.RollupSubject {
		o.rollUpSubject(p, s, m.Seq)
	}
	if unwanted {
		s.Remove(m.Seq)
		return nil
	}
	// After an update has lowered a limit, a background task removes the excess in steps. A publish therefore evicts only
	// enough to keep the stream from growing.
	cfg := o.target.Config
	l := limits{
		discard:  cfg.Discard,
		messages: effectiveLimit(cfg.MaxMsgs, before.Messages),
		bytes:    effectiveLimit(cfg.MaxBytes, before.Bytes),
	}
	if cfg.MaxMsgsPer > 0 {
		count := s.SubjectStat(o.subject).Count
		l.perSubject = effectiveLimit(cfg.MaxMsgsPer, count-min(count, maxInlineRemovals))
	}
	l.removeExcess(s, o.subject)
	return m
}

// addToStoreBatch appends the message to the StoreBatch command of the open envelope. It gets the stream's next sequence
// and time, unless it is mirrored. id is its key for deduplication, or empty.
func (o *Op) addToStoreBatch(s *plan.Stream, header, payload []byte, id string) *record.Message {
	m := o.mirrored
	if m == nil {
		return s.Store(o.subject, header, payload, id)
	}
	m.Subject = o.subject
	m.Header, m.Payload = header, payload
	s.Import(m, id)
	return m
}

// lacksInterest reports whether the stream has interest retention and no consumer needs the message. Such a message uses up
// a sequence and its ID, but takes no space.
func (o *Op) lacksInterest(s *plan.Stream) bool {
	t := o.target
	return t.Config.Retention == jsapi.InterestPolicy && t.Needed != nil && !t.Needed(s.NextSeq(), o.subject)
}
