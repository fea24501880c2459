package deliver

import (
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// ActionKind selects what the owner must do for an Action.
type ActionKind uint8

// The kinds of actions.
const (
	// ActDeliver sends Message to To, with the reply subject that Consumer.AckReply returns. If the owner is certain
	// that nothing was sent, it calls Consumer.Unsent.
	ActDeliver ActionKind = iota + 1
	// ActStatus sends a message with Header and no body to To.
	ActStatus
	// ActReply sends an empty message to To, to confirm a double ack.
	ActReply
	// ActSettle reports that this consumer no longer needs the message Seq. If the stream's retention policy removes
	// the message, the owner does so in the envelope that carries the next TakeChange. Failed may repeat the action.
	ActSettle
	// ActMaxDeliver, ActNaked and ActTerminated are advisories about Seq.
	ActMaxDeliver
	ActNaked
	ActTerminated
	// ActSampled reports an ack that came Elapsed nanoseconds after the delivery.
	ActSampled
	// ActResumed is the advisory that a pause is over.
	ActResumed
	// ActExpire asks the owner to delete the consumer, which was unused for its inactive threshold.
	ActExpire
	// ActPinned and ActUnpinned are advisories: Pin has begun, or has timed out.
	ActPinned
	ActUnpinned
)

// Action is one thing for the owner to do. Which fields are set depends on Kind.
type Action struct {
	Kind    ActionKind
	To      string
	Header  []byte // ActStatus
	Reply   string // ActStatus: set on a flow control request
	Message *record.Message
	// Seq and ConsumerSeq are the stream and consumer sequences of the delivery. Delivered is how often the message was
	// delivered. Pending is how many undelivered messages follow it.
	Seq, ConsumerSeq, Delivered, Pending uint64
	Elapsed                              int64  // ActSampled
	Reason                               string // ActTerminated
	Pin                                  *Pin   // ActDeliver to a pinned client, ActPinned, ActUnpinned
}

// AckReply is the reply subject of a delivery.
func (c *Consumer) AckReply(a *Action) jsapi.AckReply {
	return jsapi.AckReply{
		Domain: c.cfg.Domain, Account: c.cfg.Account, Stream: c.cfg.Stream, Consumer: c.cfg.Name,
		Delivered: a.Delivered, StreamSeq: a.Seq, ConsumerSeq: a.ConsumerSeq,
		Timestamp: a.Message.Time, Pending: a.Pending,
	}
}

// AppendHeadersOnly appends the header block of a message that is delivered without its payload: the message's own
// headers and the payload's size.
func AppendHeadersOnly(dst []byte, m *record.Message) []byte {
	dst = jsapi.BeginHeader(dst, m.Header)
	dst = jsapi.AppendHeaderUint(dst, jsapi.HdrMsgSize, uint64(len(m.Payload)))
	return jsapi.EndHeader(dst)
}

// ackSubjectBaseLen returns the length of the part of an ack subject that all deliveries share.
func ackSubjectBaseLen(cfg *Config) int {
	n := len("$JS.ACK..") + len(cfg.Stream) + len(cfg.Name) + 5
	if cfg.Account != "" {
		n += max(len(cfg.Domain), 1) + len(cfg.Account) + 2
	}
	return n
}

// deliverySize returns the bytes that a delivery counts against the max_bytes of a request: its subject, ack subject,
// header and payload.
func (c *Consumer) deliverySize(d *delivery) int {
	m := d.msg
	n := ackSubjectBaseLen(&c.cfg) + len(m.Subject)
	for _, v := range [...]uint64{d.deliveries, m.Seq, d.consumerSeq, uint64(max(m.Time, 0)), d.pending} {
		n += countDigits(v)
	}
	if !c.cfg.HeadersOnly {
		return n + len(m.Header) + len(m.Payload)
	}
	n += jsapi.OpenHeaderLen(m.Header) + len("\r\n")
	return n + len(jsapi.HdrMsgSize) + len(": \r\n") + countDigits(uint64(len(m.Payload)))
}

func countDigits(v uint64) int {
	var b [20]byte
	return len(strconv.AppendUint(b[:0], v, 10))
}

func statusAction(to, text string) Action {
	return Action{Kind: ActStatus, To: to, Header: jsapi.AppendStatus(nil, text)}
}
