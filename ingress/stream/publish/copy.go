package publish

import (
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Copy is Append for a message that a mirror or a source has received. The stream's transform and its limits on size
// apply, and the message's headers remove messages only if this stream allows that. A mirror sets m.Seq, which must be the
// next sequence. The message then keeps its sequence and time, and is not deduplicated. Copy retains m.
func (a *Appender) Copy(s *plan.Stream, m *record.Message) *jsapi.Error {
	t := a.target
	o := &Op{target: t, subject: m.Subject, header: m.Header, payload: m.Payload, replied: true, expiryDue: a.expiryDue}
	o.parsed = parseHeaders(m.Header)
	if m.Seq != 0 {
		o.mirrored = m
	}
	if len(m.Header) > 0 {
		o.adaptRemovals()
	}
	if err := o.prepareCopy(); err != nil {
		return err
	}
	if o.mirrored == nil && o.resolveDuplicate(s) {
		return nil
	}
	if t.Config.AllowMsgCounter {
		var err *jsapi.Error
		m.Subject = o.subject
		o.header, o.payload, err = t.CountSourced(s, m)
		if err != nil {
			return err
		}
	}
	if err := o.chargeQuotaAndCheckLimits(s); err != nil {
		return err
	}
	o.planMessage(a.planner, s)
	o.endCopiedSchedule(s)
	a.trackPlanned(o)
	return nil
}

// adaptRemovals subjects the headers that remove messages to the settings of this stream instead of the origin's. A
// header without effect is still stored, for the stream's readers and for copies of it.
func (o *Op) adaptRemovals() {
	if !o.target.allowsRollups() {
		o.parsed.Rollup = nil
	}
	ttl, _ := jsapi.ParseTTL(o.parsed.TTL) // an invalid TTL has no effect
	o.raiseTTL(ttl)
}

// endCopiedSchedule removes the copy of a schedule that the message has ended at the origin. JetStream counts that as a
// rollup.
func (o *Op) endCopiedSchedule(s *plan.Stream) {
	if string(o.parsed.ScheduleNext) != jsapi.ScheduleNextPurge || !o.target.allowsRollups() {
		return
	}
	if last := lastMessage(s, string(o.parsed.Scheduler)); last != nil && isSchedule(last) {
		o.target.removeSchedule(s, last.Seq)
	}
}

// prepareCopy applies the stream's subject transform to a copied message, and runs the few checks that apply to a copy.
func (o *Op) prepareCopy() *jsapi.Error {
	t := o.target
	if t.transform != nil {
		if err := o.transformSubject(); err != nil {
			return err
		}
	}
	switch {
	case t.Config.Sealed:
		return jsapi.NewError(jsapi.CodeStreamSealed)
	case t.lowOnDisk():
		return jsapi.ErrLowDiskSpace()
	case strings.ContainsAny(o.subject, " \t\r\n"): // it would split a delivery's protocol line
		return jsapi.ErrStoreFailed("its subject contains white space")
	}
	return o.checkSize()
}
