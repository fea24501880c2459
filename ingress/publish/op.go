package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/quota"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Texts of 10008 on a publish: what the publisher knows and should do.
const (
	TextUnknown   = "outcome unknown, retry with the same Nats-Msg-Id"
	TextNotStored = "not stored, retry"
)

// Replier sends the answers.
type Replier interface {
	// Reply sends header block (may be nil) and body to a reply subject.
	Reply(subject string, header, body []byte)
	// Provisional sends an ack of a message that is not committed: now, while this node
	// may answer as leader, or never. It says whether it was sent.
	Provisional(subject string, header, body []byte) bool
}

// Target is the stream that a publish goes to. Config and Levels are replaced as
// a whole when the stream is updated.
type Target struct {
	ID     record.StreamID
	Config *jsapi.StreamConfig
	Levels jsapi.AckLevels
	Domain string
	// IDsExpired is that of plan.StreamDescription.
	IDsExpired int64
	// Import is that of plan.StreamDescription. Publishes are rejected while it is open.
	Import *jsapi.ImportState
	// Floor is the weakest level that the server accepts.
	Floor jsapi.AckLevel
	// Full says that there is no room for new messages. May be nil.
	Full func() bool
	// Hear is told what rollups do. May be nil.
	Hear Purged
	// Ages sees to it that messages expire. May be nil.
	Ages Ages
	// Rollup returns the removal of a subject's messages below seq, which calls done when it has ended. If it is nil or
	// returns nil, they are removed at once.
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

// Rollup removes many messages in steps. The first step is planned, and is done, with the publish.
type Rollup interface {
	plan.Op
	// Cancel is called instead of Done if the publish is planned again.
	Cancel()
}

// Ages plans, with a message, what makes it expire under the next leader, too.
type Ages interface {
	// Age is told of a planned message. It returns what is to be given to it if the same message
	// is planned again, 0 the first time.
	Age(s *plan.Stream, due int64) int64
}

// Purged hears what a rollup does, for the consumers of the stream.
type Purged interface {
	// Hush is told of each message that goes, when that is planned.
	Hush(seq uint64)
	// Purged is told of the subject that was purged ("" for all) when that is applied.
	Purged(subject string)
}

// Op is one publish. Header and payload are kept.
type Op struct {
	plan.OpBase
	target       *Target
	replier      Replier
	subject      string
	replySubject string
	header       []byte
	payload      []byte
	parsed       *jsapi.PublishHeaders // changed only if the message has headers
	level        jsapi.AckLevel

	replied     bool
	shed        bool // rejected while it waited: it is never stored
	wasPlanned  bool // stored once: when it is planned again, it has to be stored
	transformed bool
	moved       bool // see Appender.Move
	batched     bool // see JoinBatch
	holdsTotal  bool // the payload is a counter's new total
	expiryDue   int64
	replacedSeq uint64          // the job that this one replaces, or 0
	mirrored    *record.Message // see Appender.Copy
	toRepublish *pendingRepublish
	rollup      Rollup
	unacked     *int // see CountUnacked
	err         *jsapi.Error
	ack         jsapi.PubAck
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

// opOverhead is what an operation costs beside its bytes.
const opOverhead = 512

// New returns the operation of a message. Its Size is set; the owner sets Arrived.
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

// CountUnacked counts a publish that gets no PubAck in n until it is done. It is called before the publish is submitted.
func (o *Op) CountUnacked(n *int) {
	if o.replied {
		o.unacked = n
		*n++
	}
}

// Refuse answers without planning.
func (o *Op) Refuse(e *jsapi.Error) {
	o.err = e
	o.reportEarlyRejection()
	o.target.countRejected(1, o.subject, e)
	o.sendReply()
}

// Shed rejects a publish that has waited too long because of overload, unless it was planned before.
func (o *Op) Shed() {
	if !o.wasPlanned && !o.replied {
		o.shed, o.err = true, jsapi.NewError(jsapi.CodeStreamTooManyRequests)
		o.sendReply()
	}
}

// Plan implements plan.Op.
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
	if dependsOn, stop := o.checkAgainstState(s); o.err != nil {
		return o.reportRejectedMember(s, dependsOn)
	} else if stop {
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

// Unplan forgets the result of an earlier Plan, whose envelope has failed. Plan calls it.
func (o *Op) Unplan() {
	o.err, o.toRepublish, o.ack = nil, nil, jsapi.PubAck{Stream: o.target.Config.Name, Domain: o.target.Domain}
	if o.rollup != nil {
		o.rollup.Cancel()
		o.rollup = nil
	}
	if o.holdsTotal {
		o.payload, o.holdsTotal = nil, false
	}
}

// planMessage plans a message that has passed its checks.
func (o *Op) planMessage(p *plan.Planner, s *plan.Stream) {
	if o.replacedSeq != 0 {
		o.target.jobs.replacer.Replace(o.replacedSeq)
	}
	if rule := o.target.republishRule; rule != nil {
		o.toRepublish = &pendingRepublish{rule: rule, previousSeq: s.SubjectStat(o.subject).Last}
	}
	if m := o.storeAndEvict(p, s); m == nil {
		o.toRepublish = nil
	} else if o.toRepublish != nil {
		o.toRepublish.message = m
	}
	o.updateQuota(s)
	if o.target.Ages != nil {
		o.expiryDue = o.target.Ages.Age(s, o.expiryDue)
	}
	o.wasPlanned = true
}

// Durable sends the leader ack, if that is what was asked for: the leader has
// fsynced the message.
func (o *Op) Durable() {
	if o.level == jsapi.LevelLeader && o.err == nil && !o.ack.Duplicate {
		o.sendProvisionalAck()
	}
}

// sendProvisionalAck sends an ack of a message that is not committed. If that can not be said
// now, the publish is answered by the quorum, or at the end of the term.
func (o *Op) sendProvisionalAck() {
	if o.replied {
		return
	}
	header, body := o.encodePubAck()
	if o.replied = o.replier.Provisional(o.replySubject, header, body); o.replied {
		o.observeAck()
	}
}

func (o *Op) observeAck() {
	if o.target.Acked != nil {
		o.target.Acked(o.level, o.Arrived)
	}
}

// Done implements plan.Op.
func (o *Op) Done(p *plan.Planner) {
	if o.unacked != nil {
		*o.unacked--
	}
	o.target.countRejected(1, o.subject, o.err)
	o.republishMessage()
	if o.level == jsapi.LevelLeader && !o.ack.Duplicate {
		o.level = jsapi.LevelQuorum // the ack says what was reached
	}
	if o.rollup != nil {
		o.rollup.Done(p) // the ack follows its last step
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

// Fail implements plan.Op.
func (o *Op) Fail(certain bool) { //nolint:revive // the flag is what is known, not a choice
	text := TextUnknown
	if certain && len(o.parsed.MsgID) == 0 { // else an earlier copy of it may be stored
		text = TextNotStored
	}
	o.err = jsapi.WithText(jsapi.CodeClusterNotAvail, text)
	o.sendReply()
}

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

// encodePubAck returns the ack of what was reached.
func (o *Op) encodePubAck() (header, body []byte) {
	const typical = len(`{"stream":"","seq":1234567890}`)
	ack, buf := o.ack, make([]byte, 0, typical+len(o.ack.Stream))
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
