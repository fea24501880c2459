package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/quota"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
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

// Target is the stream that a publish goes to: its configuration, and callbacks into the engine. Config and Levels are
// replaced as a whole when the stream is updated.
type Target struct {
	ID     record.StreamID
	Config *jsapi.StreamConfig
	Levels jsapi.AckLevels
	Domain string
	// IDsExpired is the time up to which message IDs no longer count as duplicates; see plan.StreamDescription.
	IDsExpired int64
	// Import is the state of the stream's import, or nil. Publishes are rejected while it is open.
	Import *jsapi.ImportState
	// Floor is the weakest ack level that the server accepts.
	Floor jsapi.AckLevel
	// Full reports whether disk space is too low for new messages. May be nil.
	Full func() bool
	// Hear is notified of the messages that rollups and cancelled schedules remove. May be nil.
	Hear Purged
	// Ages arranges that messages expire by max_age. May be nil.
	Ages Ages
	// Rollup returns an operation that removes a subject's messages below seq in steps, and calls done after the last
	// step. It returns nil if the stream has too many purges in progress. Without an operation, the publish removes the
	// messages at once. May be nil.
	Rollup func(subject string, seq uint64, done func()) Rollup
	// Quota charges messages to the account and the server. The zero value charges nothing.
	Quota quota.Meter
	// Needed reports whether a consumer needs a message, under interest retention. May be nil.
	Needed func(seq uint64, subject string) bool
	// Acked is called with the level and OpBase.Arrived of each successful PubAck. May be nil.
	Acked func(level jsapi.AckLevel, arrived int64)
	// Require returns an error that names the feature if the cluster is below a feature level. May be nil.
	Require func(level int, feature string) *jsapi.Error

	// See UseTransforms.
	transform     *jsapi.Transform
	republishRule *republishRule

	// See UseJobs.
	jobs       *jobTarget
	maxPayload func() int
}

// Rollup removes many messages in steps. The publish calls Plan and Done for the first step, from its own Plan and Done.
type Rollup interface {
	plan.Op
	// Cancel is called instead of Done if the publish is planned again.
	Cancel()
}

// Ages stores the time of a stream's next expiry in the envelope of a message, so that the next leader expires it, too.
type Ages interface {
	// Age is called after a message is planned. due is 0 the first time. If the same message is planned again, due is the
	// previous result, so that the row of the failed envelope is written again.
	Age(s *plan.Stream, due int64) int64
}

// Purged notifies the consumers of a stream of a rollup.
type Purged interface {
	// Hush is called when the removal of a message is planned. Consumers then send no advisory for that removal.
	Hush(seq uint64)
	// Purged is called with the purged subject ("" for all) when the purge is applied.
	Purged(subject string)
}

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

// Plan implements plan.Op. It validates the message and writes it into the open envelope. It returns the number of the
// envelope that must be applied before Done replies, or 0 if the reply depends on none.
func (o *Op) Plan(p *plan.Planner) uint64 {
	o.Unplan()
	s, err := p.Open(o.target.ID)
	if err != nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	if o.shed {
		o.err = jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	} else {
		o.err = o.checkMessage()
	}
	if o.err != nil {
		return o.reportRejectedMember(s, 0)
	}
	dependsOn, stop := o.checkAgainstState(s)
	if o.err != nil {
		return o.reportRejectedMember(s, dependsOn)
	}
	if stop { // a duplicate
		return dependsOn
	}
	if len(o.parsed.Rollup) > 0 && !o.reserveRollup(s, s.NextSeq()) {
		return 0
	}
	o.planMessage(p, s)
	o.cancelSchedule(s)
	if o.level == jsapi.LevelNone {
		o.sendProvisionalAck()
	}
	return p.Tick()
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

// planMessage writes a message that has passed its checks into the open envelope, with its side effects: the removal of a
// replaced job, evictions, the quota and the expiry time. It sets o.ack.Seq.
func (o *Op) planMessage(p *plan.Planner, s *plan.Stream) {
	if o.replacedSeq != 0 {
		o.target.jobs.replacer.Replace(o.replacedSeq)
	}
	if rule := o.target.republishRule; rule != nil {
		o.toRepublish = &pendingRepublish{rule: rule, previousSeq: s.SubjectStat(o.subject).Last}
	}
	stored := o.storeAndEvict(p, s)
	if stored == nil {
		o.toRepublish = nil
	} else if o.toRepublish != nil {
		o.toRepublish.message = stored
	}
	o.updateQuota(s)
	if o.target.Ages != nil {
		o.expiryDue = o.target.Ages.Age(s, o.expiryDue)
	}
	o.wasPlanned = true
}

// Durable is called when the leader has fsynced the message. It sends the PubAck if the ack level is leader.
func (o *Op) Durable() {
	if o.level == jsapi.LevelLeader && o.err == nil && !o.ack.Duplicate {
		o.sendProvisionalAck()
	}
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

func (o *Op) observeAck() {
	if o.target.Acked != nil {
		o.target.Acked(o.level, o.Arrived)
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
	if len(o.parsed.Rollup) > 0 && o.err == nil && !o.ack.Duplicate && o.target.Hear != nil {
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
	if certain && len(o.parsed.MsgID) == 0 { // with an ID, an earlier attempt of the client may be stored
		text = TextNotStored
	}
	o.err = jsapi.WithText(jsapi.CodeClusterNotAvail, text)
	o.sendReply()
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
