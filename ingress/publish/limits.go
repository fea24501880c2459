package publish

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func digest(id []byte) string {
	sum := sha256.Sum256(id)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// checkRoom checks the quotas, then the stream's own limits. A message that is planned again has passed the quotas,
// and may have been acknowledged.
func (o *Op) checkRoom(s *plan.Stream) *jsapi.Error {
	if o.unwanted(s) {
		return nil
	}
	if !o.target.Quota.On() || o.planned {
		return o.checkLimits(s)
	}
	size := plan.StoredSize(o.subject, o.header, o.payload)
	if err := o.admit(s.State().Bytes, size); err != nil {
		return err
	}
	err := o.checkLimits(s)
	if err != nil {
		o.meter(s)
	}
	return err
}

// meter replaces what checkRoom charged with the stream's planned size.
func (o *Op) meter(s *plan.Stream) {
	if o.target.Quota.On() {
		o.target.Quota.Set(s.State().Bytes)
	}
}

// checkLimits refuses what a stream with discard new has no room for. A message
// that replaces one of its subject needs no room but for what it is larger.
func (o *Op) checkLimits(s *plan.Stream) *jsapi.Error {
	cfg := o.target.Config
	if cfg.Discard != jsapi.DiscardNew {
		return nil
	}
	size, st := plan.StoredSize(o.subject, o.header, o.payload), s.State()
	room, replaces := o.replaces(s)
	if replaces && cfg.DiscardNewPer && o.replaced == 0 && len(o.h.Rollup) == 0 {
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgsPerSubject)
	}
	if n := cfg.MaxMsgs; n > 0 && st.Messages >= uint64(n) && !replaces {
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgs)
	}
	if n := cfg.MaxBytes; n > 0 && st.Bytes+size > uint64(n) && (!replaces || room < size) {
		return jsapi.ErrStoreFailed(jsapi.TextMaxBytes)
	}
	return nil
}

// replaces says whether the message pushes one of its subject out, and what that one takes.
func (o *Op) replaces(s *plan.Stream) (room uint64, ok bool) {
	if o.replaced != 0 {
		return o.replacedSize(s), true
	}
	n := o.target.Config.MaxMsgsPer
	if n <= 0 {
		return 0, false
	}
	st := s.SubjectStat(o.subject)
	if st.Count < uint64(n) {
		return 0, false
	}
	if m := s.Planned(oldestOf(s, o.subject, st)); m != nil {
		room = plan.StoredSize(m.Subject, m.Header, m.Payload)
	}
	return room, true
}

// oldestOf returns the sequence of a subject's oldest planned message. A subject with one message needs no search.
func oldestOf(s *plan.Stream, subject string, st record.SubjectStat) uint64 {
	if st.Count == 1 {
		return st.Last
	}
	return s.FirstOf(subject, st.First)
}

// store plans the message and what its rollup and the stream's limits remove. It returns nil for an unwanted one.
func (o *Op) store(p *plan.Planner, s *plan.Stream) *record.Message {
	kind := ""
	if len(o.h.Rollup) > 0 {
		kind, _ = o.h.RollupKind()
	}
	if kind == jsapi.RollupAll {
		s.PurgeAll()
	}
	id := ""
	if len(o.h.MsgID) > 0 && o.target.Config.Duplicates > 0 {
		id = o.dedupKey()
	}
	before := s.State()
	header, payload, unwanted := o.header, o.payload, o.unwanted(s)
	if unwanted {
		header, payload = nil, nil
	}
	m := o.storeMessage(s, header, payload, id)
	o.ack.Seq = m.Seq
	if kind == jsapi.RollupSubject {
		o.rollUp(p, s, m.Seq)
	}
	if unwanted {
		s.Remove(m.Seq)
		return nil
	}
	// Limits that an update has lowered are applied in steps. Meanwhile a publish makes room for itself only.
	cfg := o.target.Config
	l := limits{discard: cfg.Discard}
	l.msgs, l.bytes = atLeast(cfg.MaxMsgs, before.Messages), atLeast(cfg.MaxBytes, before.Bytes)
	if cfg.MaxMsgsPer > 0 {
		count := s.SubjectStat(o.subject).Count
		l.perSubject = atLeast(cfg.MaxMsgsPer, count-min(count, maxInline))
	}
	l.enforce(s, o.subject)
	return m
}

// maxInline bounds the messages of its subject that a publish removes one by one.
const maxInline = 16

// reserveRollup prepares the rollup of a subject with wildcards, which is a filter as in JetStream. It rejects the
// publish and returns false if the stream has too many purges under way. A job queue's schedule replaces only itself.
// seq is the sequence that the message will get.
func (o *Op) reserveRollup(s *plan.Stream, seq uint64) bool {
	if kind, _ := o.h.RollupKind(); kind != jsapi.RollupSubject || !jsapi.HasWildcards(o.subject) ||
		o.target.Rollup == nil || o.target.jobs != nil && len(o.h.Schedule) > 0 {
		return true
	}
	if o.rollup = o.target.Rollup(o.subject, seq, o.answer); o.rollup == nil {
		o.meter(s) // releases the quota that checkRoom charged
		o.err = jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	}
	return o.rollup != nil
}

func (o *Op) rollUp(p *plan.Planner, s *plan.Stream, seq uint64) {
	if o.target.Rollup != nil && s.SubjectStat(o.subject).Count > maxInline && !jsapi.HasWildcards(o.subject) {
		o.rollup = o.target.Rollup(o.subject, seq, o.answer)
	}
	if o.rollup == nil {
		keepOf(s, o.subject, 1, o.target.Hear)
		return
	}
	o.rollup.Plan(p)
}

// limits are those of a stream; 0 means none.
type limits struct {
	discard                 jsapi.Discard
	msgs, bytes, perSubject uint64
}

func atLeast(limit int64, floor uint64) uint64 {
	if limit <= 0 {
		return 0
	}
	return max(uint64(limit), floor)
}

// Enforce plans the removals that a stream's limits demand after a change;
// subject names the subject whose own limit is looked at, "" for none.
//
// Deprecated: [Appender] enforces the limits with every publish.
func Enforce(s *plan.Stream, cfg *jsapi.StreamConfig, subject string) {
	limits{cfg.Discard, atLeast(cfg.MaxMsgs, 0), atLeast(cfg.MaxBytes, 0), atLeast(cfg.MaxMsgsPer, 0)}.enforce(s, subject)
}

func (l limits) enforce(s *plan.Stream, subject string) {
	if l.perSubject > 0 && subject != "" {
		keepOf(s, subject, l.perSubject, nil)
	}
	if l.discard != jsapi.DiscardOld {
		return
	}
	for l.msgs > 0 && s.State().Messages > l.msgs || l.bytes > 0 && s.State().Bytes > l.bytes {
		if !s.Remove(s.State().FirstSeq) {
			return
		}
	}
}

func keepOf(s *plan.Stream, subject string, keep uint64, hear Purged) {
	for {
		st := s.SubjectStat(subject)
		if st.Count <= keep {
			return
		}
		seq := s.FirstOf(subject, st.First)
		if !s.RemoveOldest(seq) {
			return
		}
		if hear != nil {
			hear.Hush(seq)
		}
	}
}
