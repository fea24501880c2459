package publish

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// MaxRecord is the largest message a stream stores, headers and subject included.
const MaxRecord = 32 << 20

// hdrTraceDest is the header that asks the server to trace a message.
const hdrTraceDest = "Nats-Trace-Dest"

// checkMessage judges what the message and the configuration alone decide, and
// takes out what is never stored.
func (o *Op) checkMessage() *jsapi.Error {
	if o.target.Import.Open() {
		return jsapi.ErrImporting()
	}
	if o.target.transform != nil {
		if e := o.transformSubject(); e != nil {
			return e
		}
	}
	return o.checkSubjectAndHeaders()
}

func (o *Op) checkSubjectAndHeaders() *jsapi.Error {
	cfg := o.target.Config
	if plan.StoredSize(o.subject, o.header, o.payload) > MaxRecord || len(o.subject) > record.MaxSubject {
		return jsapi.ErrStoreFailed(jsapi.TextMsgTooLarge)
	}
	if strings.IndexByte(o.subject, '\r') >= 0 { // the server lets it through, but it would end a token of a delivery
		return jsapi.ErrStoreFailed("subject contains a carriage return")
	}
	if cfg.Sealed {
		return jsapi.NewError(jsapi.CodeStreamSealed)
	}
	if !o.batched && o.FastBatchReply() != "" {
		return jsapi.NewError(jsapi.CodeBatchPublishDisabled)
	}
	if len(o.header) > 0 {
		if e := o.checkJobHeaderBlock(); e != nil {
			return e
		}
		o.stripHeaders()
	}
	if n := int(cfg.MaxMsgSize); n >= 0 && len(o.header)+len(o.payload) > n {
		return jsapi.NewError(jsapi.CodeStreamMessageExceedsMaximum)
	}
	if len(o.parsed.BatchID) > 0 && !o.batched {
		return jsapi.NewError(jsapi.CodeAtomicPublishDisabled)
	}
	if len(o.header) > jsapi.MaxHeaderLen {
		return jsapi.NewError(jsapi.CodeStreamHeaderExceedsMaximum)
	}
	if len(o.header) == 0 {
		return o.resolveAckLevel()
	}
	if e := o.checkFeatureHeaders(); e != nil {
		return e
	}
	return o.resolveAckLevel()
}

// stripHeaders takes out what is never stored.
func (o *Op) stripHeaders() {
	if o.parsed.RequestInfo {
		o.header = jsapi.HeaderRemove(o.header, jsapi.HdrRequestInfo)
		o.parsed.RequestInfo = false
	}
	if o.parsed.Status {
		o.header = jsapi.StripStatus(o.header)
		o.parsed.Status = false
	}
	if dest, _ := jsapi.HeaderGet(o.header, hdrTraceDest); len(dest) > 0 { // or every delivery would be traced too
		o.header = jsapi.HeaderSet(o.header, hdrTraceDest, "trace disabled")
	}
}

// resolveAckLevel finds the ack level.
func (o *Op) resolveAckLevel() (err *jsapi.Error) {
	o.level, err = o.target.Levels.Resolve(o.parsed.HoldfastAck, o.target.Floor, o.parsed.NeedsQuorum())
	return err
}

// checkFeatureHeaders judges the headers of features that change what is stored.
func (o *Op) checkFeatureHeaders() *jsapi.Error {
	if len(o.parsed.Incr) > 0 {
		if err := o.checkIncrement(); err != nil {
			return err
		}
	}
	if v := o.parsed.ExpectedStream; len(v) > 0 && string(v) != o.target.Config.Name {
		return jsapi.NewError(jsapi.CodeStreamNotMatch)
	}
	// A TTL that is none is found out late, right before the message is stored.
	if ttl, err := jsapi.ParseTTL(o.parsed.TTL); err == nil && ttl != 0 && !o.target.Config.AllowMsgTTL {
		return jsapi.NewError(jsapi.CodeMessageTTLDisabled)
	}
	if o.target.jobs != nil {
		return o.checkSpelling()
	}
	return nil
}

// isInteger reports whether v is a decimal number of any size, with or without a sign.
func isInteger(v []byte) bool {
	if v[0] == '+' || v[0] == '-' {
		v = v[1:]
	}
	for _, c := range v {
		if c < '0' || c > '9' {
			return false
		}
	}
	return len(v) > 0
}

// checkAgainstState judges on the plan state. stop: o.err or a duplicate is the verdict,
// which rests on the tick returned.
func (o *Op) checkAgainstState(s *plan.Stream) (dependsOn uint64, stop bool) {
	if len(o.header) > 0 {
		if o.err = o.checkExpected(s); o.err != nil {
			return s.Rests(), true
		}
		if o.err = o.checkSchedule(s); o.err != nil {
			return s.Rests(), true
		}
		if o.parsed.StreamSource != nil {
			o.err = jsapi.NewError(jsapi.CodeMessageSourceHdrNotAllowed)
			return 0, true
		}
	}
	if o.detectDuplicate(s) {
		o.checkMember()
		return s.Rests(), true
	}
	if len(o.header) > 0 {
		if o.err = o.checkAfterDedup(s); o.err != nil {
			return s.Rests(), true
		}
	}
	if o.target.Config.AllowMsgCounter {
		if o.err = o.applyIncrement(lastMessage(s, o.subject)); o.err != nil {
			return s.Rests(), true
		}
	}
	if o.target.jobs != nil && o.checkJob(s) {
		return s.Rests(), true
	}
	if o.target.Full != nil && !o.wasPlanned && o.target.Full() {
		o.err = jsapi.ErrLowDiskSpace()
		return 0, true
	}
	if o.err = o.checkQuotaAndLimits(s); o.err != nil {
		return s.Rests(), true
	}
	return 0, false
}

func (o *Op) checkExpected(s *plan.Stream) *jsapi.Error {
	if want, ok := o.parsed.ExpectedLastSubjectSeq(); ok {
		if got := lastSeqMatching(s, o.expectedSubject()); got != want {
			return jsapi.ErrWrongLastSequence(got)
		}
	} else if len(o.parsed.ExpectedLastSubject) > 0 {
		return jsapi.NewError(jsapi.CodeStreamExpectedLastSeqPerSubjectInvalid)
	}
	if want, ok := o.parsed.ExpectedLastSeq(); ok && want != s.State().LastSeq {
		return jsapi.ErrWrongLastSequence(s.State().LastSeq)
	}
	return nil
}

// expectedSubject returns the subject or filter that Nats-Expected-Last-Subject-Sequence is about.
func (o *Op) expectedSubject() string {
	if len(o.parsed.ExpectedLastSubject) > 0 {
		return string(o.parsed.ExpectedLastSubject)
	}
	return o.subject
}

// lastSeqMatching returns the sequence of the last message whose subject matches filter, 0 if none.
func lastSeqMatching(s *plan.Stream, filter string) uint64 {
	if !jsapi.HasWildcards(filter) {
		return s.SubjectStat(filter).Last
	}
	last := uint64(0)
	s.SubjectRows(plan.LiteralPrefix(filter), func(subject string, st record.SubjectStat) bool {
		if st.Last > last && jsapi.SubjectMatches(filter, subject) {
			last = st.Last
		}
		return true
	})
	return last
}

// DedupKey is the message id as dedup rows hold it: itself, or a digest of one
// that is longer than a row can hold.
func DedupKey(id []byte) string {
	if len(id) <= command.MaxMsgID {
		return string(id)
	}
	return digestID(id)
}

func (o *Op) detectDuplicate(s *plan.Stream) bool {
	window := int64(o.target.Config.Duplicates)
	if len(o.parsed.MsgID) == 0 || window <= 0 {
		return false
	}
	seq, at, ok := o.findID(s)
	if !ok || at <= o.target.IDsExpired || jsapi.After(s.Timeline().Shift(at), window) <= s.NextTime() {
		return false
	}
	o.ack.Seq, o.ack.Duplicate = seq, true
	return true
}

func (o *Op) checkAfterDedup(s *plan.Stream) *jsapi.Error {
	if want := o.parsed.ExpectedLastMsgID; len(want) > 0 {
		if got := o.target.lastMsgID(s); got != string(want) && got != DedupKey(want) {
			return jsapi.ErrWrongLastMsgID(got)
		}
	}
	if len(o.parsed.Rollup) > 0 {
		if !o.target.allowsRollups() {
			return jsapi.NewError(jsapi.CodeStreamRollupFailed, "rollup not permitted")
		}
		if _, ok := o.parsed.RollupKind(); !ok {
			value := strings.ToLower(string(o.parsed.Rollup))
			return jsapi.NewError(jsapi.CodeStreamRollupFailed, fmt.Sprintf("rollup value invalid: %q", value))
		}
	}
	ttl, err := jsapi.ParseTTL(o.parsed.TTL)
	if err != nil {
		return err
	}
	o.raiseTTL(ttl)
	return nil
}

// lastMsgID is the message id of the last stored message. When the message has left the stream
// the row of its id tells, as DedupKey gives it; a stream without a duplicate window has none.
func (t *Target) lastMsgID(s *plan.Stream) string {
	m := s.Planned(s.State().LastSeq)
	if m == nil && t.jobs != nil {
		return jobs.BareMsgID(s.LastID())
	}
	if m == nil {
		return s.LastID()
	}
	v, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID)
	return string(v)
}
