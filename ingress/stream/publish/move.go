package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/pack"
)

// Move is Append for a message that comes from another stream, such as a dead letter. Disk space, quotas, limits and expiry
// apply to it. It is not deduplicated or republished, and rolls nothing up, so Done need not be called for it.
func (a *Appender) Move(s *plan.Stream, subject string, header, payload []byte) *jsapi.Error {
	if a.target.lowOnDisk() {
		return jsapi.ErrLowDiskSpace()
	}
	return a.MoveOnLowDisk(s, subject, header, payload)
}

// MoveOnLowDisk is Move without the check of disk space, for a message that takes the place of a removed one.
func (a *Appender) MoveOnLowDisk(s *plan.Stream, subject string, header, payload []byte) *jsapi.Error {
	o := &Op{
		target: a.target, subject: subject, header: header, payload: payload,
		parsed:  &noHeaders, // the headers of a moved message have no effect
		replied: true, moved: true, expiryDue: a.expiryDue,
	}
	if err := o.chargeQuotaAndCheckLimits(s); err != nil {
		return err
	}
	o.planMessage(a.planner, s)
	a.expiryDue = o.expiryDue
	return nil
}

// MovePacked is MoveOnLowDisk for a record that is stored in a pack; see plan.Stream.StorePacked. The stream must have
// discard old and no limit per subject. The caller has checked the quotas.
func (a *Appender) MovePacked(s *plan.Stream, r pack.Record) {
	t, before := a.target, s.State()
	s.StorePacked(r)
	l := limits{
		discard:  jsapi.DiscardOld,
		messages: effectiveLimit(t.Config.MaxMsgs, before.Messages),
		bytes:    effectiveLimit(t.Config.MaxBytes, before.Bytes),
	}
	l.removeExcess(s, "")
	if t.Quota.On() {
		t.Quota.Set(s.State().Bytes)
	}
	if t.Ages != nil {
		a.expiryDue = t.Ages.Age(s, a.expiryDue)
	}
}
