package publish

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// MaxRecord is the largest message a stream stores, headers and subject included.
const MaxRecord = 32 << 20

// hdrTraceDest is the header that asks the server to trace a message.
const hdrTraceDest = "Nats-Trace-Dest"

// prepareMessage runs the checks that need only the message and the configuration. It also applies the subject transform,
// fills in the options of a job's task, removes the headers that are never stored, and resolves the ack level.
func (o *Op) prepareMessage() *jsapi.Error {
	if o.target.Import.Open() {
		return jsapi.ErrImporting()
	}
	if o.target.transform != nil {
		if e := o.transformSubject(); e != nil {
			return e
		}
	}
	if o.target.jobs != nil {
		o.header = o.target.jobs.FillOptions(o.subject, o.header)
	}
	return o.prepareSubjectAndHeaders()
}

// prepareSubjectAndHeaders is prepareMessage without the import check and the subject transform.
func (o *Op) prepareSubjectAndHeaders() *jsapi.Error {
	cfg := o.target.Config
	if plan.StoredSize(o.subject, o.header, o.payload) > MaxRecord || len(o.subject) > record.MaxSubject {
		return jsapi.ErrStoreFailed(jsapi.TextMsgTooLarge)
	}
	if strings.IndexByte(o.subject, '\r') >= 0 { // nats-server accepts it, but it would split a delivery's protocol line
		return jsapi.ErrStoreFailed("subject contains a carriage return")
	}
	if cfg.Sealed {
		return jsapi.NewError(jsapi.CodeStreamSealed)
	}
	if !o.batched && o.FastBatchReply() != "" {
		return jsapi.NewError(jsapi.CodeBatchPublishDisabled)
	}
	if len(o.header) > 0 {
		if e := o.prepareJobHeaderBlock(); e != nil {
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
	if len(o.header) > 0 {
		if e := o.checkFeatureHeaders(); e != nil {
			return e
		}
	}
	return o.resolveAckLevel()
}

// stripHeaders removes the headers that are never stored, and disables tracing.
func (o *Op) stripHeaders() {
	if o.parsed.RequestInfo {
		o.header = jsapi.HeaderRemove(o.header, jsapi.HdrRequestInfo)
		o.parsed.RequestInfo = false
	}
	if o.parsed.Status {
		o.header = jsapi.StripStatus(o.header)
		o.parsed.Status = false
	}
	if dest, _ := jsapi.HeaderGet(o.header, hdrTraceDest); len(dest) > 0 { // otherwise every delivery would be traced too
		o.header = jsapi.HeaderSet(o.header, hdrTraceDest, "trace disabled")
	}
}

// resolveAckLevel sets o.level from the message's Holdfast-Ack and the settings of the stream and the server.
func (o *Op) resolveAckLevel() (err *jsapi.Error) {
	o.level, err = o.target.Levels.Resolve(o.parsed.HoldfastAck, o.target.Floor, o.parsed.NeedsQuorum())
	return err
}

// checkFeatureHeaders validates the headers of optional features against the configuration: counters, the expected stream,
// TTLs, and the spelling of a job's headers.
func (o *Op) checkFeatureHeaders() *jsapi.Error {
	if len(o.parsed.Incr) > 0 {
		if err := o.checkIncrement(); err != nil {
			return err
		}
	}
	if v := o.parsed.ExpectedStream; len(v) > 0 && string(v) != o.target.Config.Name {
		return jsapi.NewError(jsapi.CodeStreamNotMatch)
	}
	// A malformed TTL is reported later, by prepareAfterDedup, as in JetStream.
	if ttl, err := jsapi.ParseTTL(o.parsed.TTL); err == nil && ttl != 0 && !o.target.Config.AllowMsgTTL {
		return jsapi.NewError(jsapi.CodeMessageTTLDisabled)
	}
	if o.target.jobs != nil {
		return o.checkSpelling()
	}
	return nil
}

// noEnvelope is the envelope number of a result that does not depend on planned state, so its reply need not wait.
const noEnvelope = 0

// envelopeOfLastChange returns the number of the last envelope that changes s. A result that was computed from the planned
// state of s is not final until that envelope is applied, so its reply must wait for it.
func envelopeOfLastChange(s *plan.Stream) uint64 { return s.Rests() }

// resolveAgainstState runs the checks that need the planned state, and charges the quotas if they pass. If stop is true, the
// message must not be stored: o.err rejects it, or o.ack marks it as a duplicate. dependsOn is then the number of the
// envelope that the reply must wait for.
func (o *Op) resolveAgainstState(s *plan.Stream) (dependsOn uint64, stop bool) {
	if len(o.header) > 0 {
		o.err = o.checkExpected(s)
		if o.err != nil {
			return envelopeOfLastChange(s), true
		}
		o.err = o.prepareSchedule(s)
		if o.err != nil {
			return envelopeOfLastChange(s), true
		}
		if o.parsed.StreamSource != nil {
			o.err = jsapi.NewError(jsapi.CodeMessageSourceHdrNotAllowed)
			return noEnvelope, true
		}
	}
	if o.resolveDuplicate(s) {
		o.resolveWithBatches() // a duplicate is not stored, but its original must join the job batches that it names
		return envelopeOfLastChange(s), true
	}
	if len(o.header) > 0 {
		o.err = o.prepareAfterDedup(s)
		if o.err != nil {
			return envelopeOfLastChange(s), true
		}
	}
	if o.target.Config.AllowMsgCounter {
		o.err = o.applyIncrement(lastMessage(s, o.subject))
		if o.err != nil {
			return envelopeOfLastChange(s), true
		}
	}
	if o.target.jobs != nil && o.resolveJob(s) {
		return envelopeOfLastChange(s), true
	}
	if !o.wasPlanned && o.target.lowOnDisk() { // a message that was planned before may have been acknowledged
		o.err = jsapi.ErrLowDiskSpace()
		return noEnvelope, true
	}
	o.err = o.chargeQuotaAndCheckLimits(s)
	if o.err != nil {
		return envelopeOfLastChange(s), true
	}
	return noEnvelope, false
}

// checkExpected checks the headers that expect a last sequence, of the stream or of a subject.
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

// lastSeqMatching returns the sequence of the last message whose subject matches filter, or 0.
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

// prepareAfterDedup runs the header checks that JetStream skips for a duplicate: the expected last message ID, the rollup
// and the TTL. It also raises a TTL that is too short; see raiseTTL.
func (o *Op) prepareAfterDedup(s *plan.Stream) *jsapi.Error {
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

// checkSize checks a message whose headers the server has extended.
func (o *Op) checkSize() *jsapi.Error {
	switch limit := int(o.target.Config.MaxMsgSize); {
	case limit >= 0 && len(o.header)+len(o.payload) > limit:
		return jsapi.NewError(jsapi.CodeStreamMessageExceedsMaximum)
	case len(o.header) > jsapi.MaxHeaderLen:
		return jsapi.NewError(jsapi.CodeStreamHeaderExceedsMaximum)
	case plan.StoredSize(o.subject, o.header, o.payload) > MaxRecord || len(o.subject) > record.MaxSubject:
		return jsapi.ErrStoreFailed(jsapi.TextMsgTooLarge)
	}
	return nil
}

// lastMessage returns the last planned message of a subject, or nil.
func lastMessage(s *plan.Stream, subject string) *record.Message {
	if stat := s.SubjectStat(subject); stat.Count > 0 {
		return s.Planned(stat.Last)
	}
	return nil
}
