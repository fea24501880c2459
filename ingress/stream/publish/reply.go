package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// The texts of error 10008 in a reply to a publish. Each gives the outcome and the remedy.
const (
	TextUnknown   = "outcome unknown, retry with the same Nats-Msg-Id"
	TextNotStored = "not stored, retry"
)

// Replier sends the replies to publishes.
type Replier interface {
	// Reply sends a header block, which may be nil, and a body to a reply subject.
	Reply(subject string, header, body []byte)
	// Provisional is Reply for the PubAck of a message that is not committed. It sends the PubAck only if this node holds
	// the leader's lease now, and reports whether it did.
	Provisional(subject string, header, body []byte) bool
}

// Refuse rejects the publish with e, without planning it.
func (o *Op) Refuse(e *jsapi.Error) {
	o.err = e
	o.reportEarlyRejection()
	o.target.countRejected(1, o.subject, e)
	o.sendReply()
}

// Shed rejects a publish that has waited too long because of overload, unless it was planned before.
func (o *Op) Shed() {
	if !o.wasPlanned && !o.replied {
		o.shed = true
		o.err = jsapi.NewError(jsapi.CodeStreamTooManyRequests)
		o.sendReply()
	}
}

// Durable is called when the leader has fsynced the message. It sends the PubAck if the ack level is leader.
func (o *Op) Durable() {
	if o.level == jsapi.LevelLeader && o.err == nil && !o.ack.Duplicate {
		o.sendProvisionalAck()
	}
}

// Done implements plan.Op. The envelope that the reply depends on is applied, so it sends the reply, unless a provisional
// PubAck was sent before.
func (o *Op) Done(p *plan.Planner) {
	if o.unacked != nil {
		*o.unacked--
	}
	o.target.countRejected(1, o.subject, o.err)
	o.republishMessage()
	if o.level == jsapi.LevelLeader && !o.ack.Duplicate {
		o.level = jsapi.LevelQuorum // a PubAck that is sent now reports the level that was reached
	}
	if o.rollup != nil {
		o.rollup.Done(p) // it calls sendReply after its last step
		return
	}
	rolledUp := len(o.parsed.Rollup) > 0 && o.err == nil && !o.ack.Duplicate
	if rolledUp && o.target.Hear != nil {
		subject := o.subject
		if kind, _ := o.parsed.RollupKind(); kind == jsapi.RollupAll {
			subject = ""
		}
		o.target.Hear.Purged(subject)
	}
	o.sendReply()
}

// Fail implements plan.Op. It replies with error 10008. certain means that this publish was not stored and never will be.
func (o *Op) Fail(certain bool) { //nolint:revive // flag-parameter: certain is a fact, not a mode
	text := TextUnknown
	mayHaveID := len(o.parsed.MsgID) > 0 || o.message != nil
	if certain && !mayHaveID { // with an ID, an earlier attempt of the client may be stored
		text = TextNotStored
	}
	o.err = jsapi.WithText(jsapi.CodeClusterNotAvail, text)
	o.sendReply()
}

// sendProvisionalAck acknowledges a message that is not committed yet. If the Replier cannot send that now, the reply is
// left to Done or Fail.
func (o *Op) sendProvisionalAck() {
	if o.replied {
		return
	}
	header, body := o.encodePubAck()
	o.replied = o.replier.Provisional(o.replySubject, header, body)
	if o.replied {
		o.observeAck()
	}
}

// sendReply sends o.err or the PubAck, unless the publish has had its reply or wants none.
func (o *Op) sendReply() {
	if o.replied {
		return
	}
	o.replied = true
	if o.err != nil {
		body := jsapi.AppendPubError(nil, o.target.Config.Name, o.err)
		var header []byte
		if o.err.ErrCode == jsapi.CodeStreamTooManyRequests {
			header = jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests)
		}
		o.replier.Reply(o.replySubject, header, body)
		return
	}
	header, body := o.encodePubAck()
	o.replier.Reply(o.replySubject, header, body)
	o.observeAck()
}

func (o *Op) observeAck() {
	if o.target.Acked != nil {
		o.target.Acked(o.level, o.Arrived)
	}
}

// encodePubAck returns the PubAck for the level o.level.
func (o *Op) encodePubAck() (header, body []byte) {
	const typicalSize = len(`{"stream":"","seq":1234567890}`)
	ack := o.ack
	buf := make([]byte, 0, typicalSize+len(ack.Stream))
	switch o.level {
	case jsapi.LevelNone:
		ack.Seq = 0
		header = levelHeader(o.level)
	case jsapi.LevelLeader:
		header = levelHeader(o.level)
	default:
	}
	return header, jsapi.AppendPubAck(buf, &ack)
}

func levelHeader(l jsapi.AckLevel) []byte {
	return jsapi.EndHeader(jsapi.AppendHeader(jsapi.BeginHeader(nil, nil), jsapi.HdrHoldfastAck, l.String()))
}
