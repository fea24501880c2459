package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// chargeQuotaAndCheckLimits charges the message to the quotas, and then checks the stream's own limits. A message that is
// planned again skips the quotas: it has passed them before, and may have been acknowledged.
func (o *Op) chargeQuotaAndCheckLimits(s *plan.Stream) *jsapi.Error {
	if o.lacksInterest(s) {
		return nil
	}
	if !o.target.Quota.On() || o.wasPlanned {
		return o.checkLimits(s)
	}
	size := plan.StoredSize(o.subject, o.header, o.payload)
	if err := o.chargeQuota(s.State().Bytes, size); err != nil {
		return err
	}
	err := o.checkLimits(s)
	if err != nil {
		o.updateQuota(s) // releases the charge
	}
	return err
}

// updateQuota sets the stream's usage to its planned size, which replaces the charge of chargeQuotaAndCheckLimits.
func (o *Op) updateQuota(s *plan.Stream) {
	if o.target.Quota.On() {
		o.target.Quota.Set(s.State().Bytes)
	}
}

// checkLimits rejects a message that would exceed a limit of a stream with discard new. A message that evicts another needs
// no free slot, and needs no free bytes unless it is the larger of the two.
func (o *Op) checkLimits(s *plan.Stream) *jsapi.Error {
	cfg := o.target.Config
	if cfg.Discard != jsapi.DiscardNew {
		return nil
	}
	size := plan.StoredSize(o.subject, o.header, o.payload)
	state := s.State()
	freed, evicts := o.evictedSize(s)
	if evicts && cfg.DiscardNewPer && o.replacedSeq == 0 && len(o.parsed.Rollup) == 0 { // only the subject's limit evicts
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgsPerSubject)
	}
	if n := cfg.MaxMsgs; n > 0 && state.Messages >= uint64(n) && !evicts {
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgs)
	}
	if n := cfg.MaxBytes; n > 0 && state.Bytes+size > uint64(n) && (!evicts || freed < size) {
		return jsapi.ErrStoreFailed(jsapi.TextMaxBytes)
	}
	return nil
}

// evictedSize reports whether the message evicts another, and the bytes that this frees. It evicts the job that it
// replaces, or the oldest message of a subject that is at its limit.
func (o *Op) evictedSize(s *plan.Stream) (size uint64, evicts bool) {
	if o.replacedSeq != 0 {
		return o.replacedSize(s), true
	}
	n := o.target.Config.MaxMsgsPer
	if n <= 0 {
		return 0, false
	}
	stat := s.SubjectStat(o.subject)
	if stat.Count < uint64(n) {
		return 0, false
	}
	if m := s.Planned(oldestSeqOf(s, o.subject, stat)); m != nil {
		size = plan.StoredSize(m.Subject, m.Header, m.Payload)
	}
	return size, true
}

// oldestSeqOf returns the sequence of a subject's oldest planned message. A subject with one message needs no search.
func oldestSeqOf(s *plan.Stream, subject string, st record.SubjectStat) uint64 {
	if st.Count == 1 {
		return st.Last
	}
	return s.FirstOf(subject, st.First)
}

// maxInlineRemovals is the most messages of its subject that a publish removes by itself, without a background task.
const maxInlineRemovals = 16

// limits holds the limits that removeExcess enforces; 0 means no limit.
type limits struct {
	discard                     jsapi.Discard
	messages, bytes, perSubject uint64
}

// effectiveLimit returns a configured limit, raised to floor, or 0 if there is no limit.
func effectiveLimit(limit int64, floor uint64) uint64 {
	if limit <= 0 {
		return 0
	}
	return max(uint64(limit), floor)
}

// removeExcess removes the oldest messages of subject, and with discard old those of the stream, until the limits are met.
func (l limits) removeExcess(s *plan.Stream, subject string) {
	if l.perSubject > 0 && subject != "" {
		trimSubject(s, subject, l.perSubject, nil)
	}
	if l.discard != jsapi.DiscardOld {
		return
	}
	for l.exceededBy(s) {
		if !s.Evict(s.State().FirstSeq) {
			return
		}
	}
}

// exceededBy reports whether a stream has too many messages or bytes.
func (l limits) exceededBy(s *plan.Stream) bool {
	tooManyMessages := l.messages > 0 && s.State().Messages > l.messages
	tooManyBytes := l.bytes > 0 && s.State().Bytes > l.bytes
	return tooManyMessages || tooManyBytes
}

// trimSubject removes all but the newest keep messages of a subject. listener may be nil.
func trimSubject(s *plan.Stream, subject string, keep uint64, listener Purged) {
	for {
		st := s.SubjectStat(subject)
		if st.Count <= keep {
			return
		}
		seq := s.FirstOf(subject, st.First)
		if !s.RemoveOldest(seq) {
			return
		}
		if listener != nil {
			listener.Hush(seq)
		}
	}
}
