package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Appender stores messages that the server writes, in the envelope of the operation that holds it. They are subject to
// deduplication, quotas, limits, rollups, expiry and republishing like a client's. Their subject is not transformed,
// and their other headers are not checked, except those of a job. The zero value is ready for Begin.
type Appender struct {
	// MissedFirings counts the firings since Begin that Fire has passed over, because it came late.
	MissedFirings uint64

	planner    *plan.Planner
	target     *Target
	expiryDue  int64 // the last result of Ages.Age
	unfinished []*Op // the messages that Done must republish, or whose rollup it must continue
}

// Begin discards the messages of an earlier Plan. The operation calls it at the start of its Plan.
func (a *Appender) Begin(p *plan.Planner, target *Target) {
	for _, o := range a.unfinished {
		if o.rollup != nil {
			o.rollup.Cancel()
		}
	}
	a.planner = p
	a.target = target
	a.unfinished = nil
	a.MissedFirings = 0
}

// Append plans a message of the target's stream and returns its sequence, or that of the message it duplicates.
// It retains header and payload.
func (a *Appender) Append(s *plan.Stream, subject string, header, payload []byte) (uint64, *jsapi.Error) {
	o := &Op{target: a.target, subject: subject, header: header, payload: payload, replied: true, expiryDue: a.expiryDue}
	o.parsed = parseHeaders(header)
	if a.target.Config.Sealed {
		return 0, jsapi.NewError(jsapi.CodeStreamSealed)
	}
	if o.resolveDuplicate(s) || o.resolveJob(s) {
		return o.ack.Seq, o.err
	}
	if err := o.chargeQuotaAndCheckLimits(s); err != nil {
		return 0, err
	}
	o.planMessage(a.planner, s)
	a.trackPlanned(o)
	return o.ack.Seq, nil
}

// trackPlanned keeps the expiry time of a planned message, and the message itself if Done has work to do for it.
func (a *Appender) trackPlanned(o *Op) {
	a.expiryDue = o.expiryDue
	if o.rollup != nil || o.toRepublish != nil {
		a.unfinished = append(a.unfinished, o)
	}
}

// Replace is Append for a message without a payload that takes the place of old, the last message of its subject, which
// the caller has removed.
func (a *Appender) Replace(s *plan.Stream, old *record.Message, header []byte) *jsapi.Error {
	index := len(a.unfinished)
	_, err := a.Append(s, old.Subject, header, nil)
	if len(a.unfinished) > index && a.unfinished[index].toRepublish != nil {
		a.unfinished[index].toRepublish.previousSeq = old.Seq // subscribers use it to detect gaps
	}
	return err
}

// Done finishes the messages once their envelope is applied. The operation calls it from its own Done.
func (a *Appender) Done(p *plan.Planner) {
	for _, o := range a.unfinished {
		o.republishMessage()
		if o.rollup != nil {
			o.rollup.Done(p)
		}
	}
	a.unfinished = nil
}
