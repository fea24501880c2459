package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Appender stores messages that the server writes, in the envelope of the operation that holds it. They are subject to
// deduplication, quotas, limits, rollups, expiry and republishing like a client's. Their subject is not transformed,
// and their other headers are not checked, except those of a job. The zero value is ready.
type Appender struct {
	planner    *plan.Planner
	target     *Target
	expiryDue  int64 // see Ages
	unfinished []*Op // those that have work left for Done
}

// Begin forgets what an earlier attempt planned. The operation calls it first thing in Plan.
func (a *Appender) Begin(p *plan.Planner, target *Target) {
	for _, o := range a.unfinished {
		if o.rollup != nil {
			o.rollup.Cancel()
		}
	}
	a.planner, a.target, a.unfinished = p, target, nil
}

// Append plans a message of the target's stream and returns its sequence, or that of the message it duplicates.
// header and payload are kept.
func (a *Appender) Append(s *plan.Stream, subject string, header, payload []byte) (uint64, *jsapi.Error) {
	o := &Op{target: a.target, subject: subject, header: header, payload: payload, replied: true, expiryDue: a.expiryDue}
	o.parsed = parseHeaders(header)
	switch {
	case a.target.Config.Sealed:
		return 0, jsapi.NewError(jsapi.CodeStreamSealed)
	case o.detectDuplicate(s), o.checkJob(s):
		return o.ack.Seq, o.err
	}
	if err := o.checkQuotaAndLimits(s); err != nil {
		return 0, err
	}
	o.planMessage(a.planner, s)
	if a.expiryDue = o.expiryDue; o.rollup != nil || o.toRepublish != nil {
		a.unfinished = append(a.unfinished, o)
	}
	return o.ack.Seq, nil
}

// Replace is Append for a message that takes the place of the last one of its subject, which the caller has removed.
func (a *Appender) Replace(s *plan.Stream, old *record.Message, header []byte) *jsapi.Error {
	index := len(a.unfinished)
	_, err := a.Append(s, old.Subject, header, nil)
	if len(a.unfinished) > index && a.unfinished[index].toRepublish != nil {
		a.unfinished[index].toRepublish.previousSeq = old.Seq // subscribers detect gaps by it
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
