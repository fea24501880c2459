package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs/digest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Op is one publish, as an operation of the planner. It retains the message's header and payload without copying them.
type Op struct {
	plan.OpBase
	target       *Target
	replier      Replier
	subject      string
	replySubject string
	header       []byte
	payload      []byte
	parsed       *jsapi.PublishHeaders // from header; without one it is noHeaders, which must not be changed
	level        jsapi.AckLevel

	replied     bool // the reply was sent, or none is wanted
	shed        bool // rejected because of overload while it waited; it is never stored
	wasPlanned  bool // an earlier Plan stored it and may have acked it, so quotas and disk space no longer reject it
	transformed bool // the stream's subject transform was applied
	moved       bool // it comes from Appender.Move
	batched     bool // it is part of an atomic or fast batch; see JoinBatch
	holdsTotal  bool // the server has set the payload to a counter's new total

	expiryDue   int64             // the last result of Ages.Age
	replacedSeq uint64            // the job or named schedule that it replaces, or 0
	mirrored    *record.Message   // the original, if a mirror must keep its sequence and time
	toRepublish *pendingRepublish // sent by Done, if the stream republishes
	rollup      Rollup            // set if its rollup runs in steps
	unacked     *int              // see CountUnacked
	message     *digest.Message   // set if it carries a message for its job

	// The outcome of the last Plan: err if the publish is rejected, and otherwise ack.
	err *jsapi.Error
	ack jsapi.PubAck
}

// noHeaders is shared by all messages without headers, whose operations would otherwise be three times as large.
var noHeaders jsapi.PublishHeaders //nolint:gochecknoglobals // never changed

func parseHeaders(header []byte) *jsapi.PublishHeaders {
	if len(header) == 0 {
		return &noHeaders
	}
	h := new(jsapi.PublishHeaders)
	h.Parse(header)
	return h
}

// opOverhead is the number of bytes that an Op counts in the planner's budget, in addition to its message.
const opOverhead = 512

// New returns the operation that publishes m. It sets OpBase.Size; the caller sets OpBase.Arrived.
func New(target *Target, out Replier, m *record.Message, reply string) *Op {
	o := &Op{
		target: target, replier: out, subject: m.Subject, replySubject: reply,
		header: m.Header, payload: m.Payload, level: jsapi.LevelQuorum, parsed: parseHeaders(m.Header),
	}
	o.Size = opOverhead + len(m.Subject) + len(reply) + len(m.Header) + len(m.Payload)
	o.replied = reply == "" || target.Config.NoAck
	return o
}

// Base implements plan.Op.
func (o *Op) Base() *plan.OpBase { return &o.OpBase }

// CountUnacked increments *n until Done if the publish gets no PubAck. The engine delays reads while such publishes are in
// flight. It must be called before the publish is submitted.
func (o *Op) CountUnacked(n *int) {
	if o.replied {
		o.unacked = n
		*n++
	}
}

// Plan implements plan.Op. It validates the message and writes it into the open envelope. It returns the number of the
// envelope that must be applied before Done replies, or 0 if the reply depends on none.
func (o *Op) Plan(p *plan.Planner) uint64 {
	o.Unplan()
	s, err := p.Open(o.target.ID)
	if err != nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return noEnvelope
	}
	if o.shed {
		o.err = jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	} else {
		o.err = o.prepareMessage()
	}
	if o.err != nil {
		return o.reportRejectedMember(s, noEnvelope)
	}
	dependsOn, stop := o.resolveAgainstState(s)
	if o.err != nil {
		return o.reportRejectedMember(s, dependsOn)
	}
	if stop { // a duplicate, or a message for an existing job
		return dependsOn
	}
	if len(o.parsed.Rollup) > 0 && !o.reserveRollup(s, s.NextSeq()) {
		return noEnvelope
	}
	o.planMessage(p, s)
	o.cancelSchedule(s)
	if o.level == jsapi.LevelNone {
		o.sendProvisionalAck()
	}
	if o.level == jsapi.LevelLeader {
		p.ExpectLeaderAck()
	}
	return p.OpenEnvelope()
}

// Unplan discards the result of an earlier Plan, whose envelope has failed. Plan calls it.
func (o *Op) Unplan() {
	o.err = nil
	o.toRepublish = nil
	o.ack = jsapi.PubAck{Stream: o.target.Config.Name, Domain: o.target.Domain}
	if o.rollup != nil {
		o.rollup.Cancel()
		o.rollup = nil
	}
	if o.holdsTotal {
		o.payload, o.holdsTotal = nil, false
	}
}
