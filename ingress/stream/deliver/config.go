package deliver

import (
	"cmp"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// These constants bound the work of one call, so that no consumer blocks its group.
const (
	// MaxTurn is how many messages one Wake delivers.
	MaxTurn = 256
	// maxTurnBytes ends a Wake once it has read that many bytes of messages to deliver.
	maxTurnBytes = 512 << 10
	// MaxScan is how many calls of Source.Next one Wake makes beyond those that deliver.
	MaxScan = 256
	// MaxDue is how many ack waits one Tick ends.
	MaxDue = 4096
	// SweepEvery is how often a full queue is searched for requests whose client is gone, in nanoseconds.
	SweepEvery = int64(time.Second)
	// RecordSkipped is how many sequences the cursor may skip without a delivery before it is recorded.
	RecordSkipped = 4096
)

// Limits bounds the memory of a consumer. Many consumers share one value; it
// must not be changed after it is in use. Zero fields take the defaults.
type Limits struct {
	// MaxUnacked is the window of a consumer without max_ack_pending.
	MaxUnacked int
	// MaxAhead is how many messages may be settled ahead of the cursor when
	// there is no max_ack_pending, which is the bound otherwise.
	MaxAhead int
	// MaxExhausted is how many sequences that reached max_deliver are kept in
	// memory; above it the lowest is known by its stored row only.
	MaxExhausted int
	// MaxHeld is how many replies may wait for a change to be applied. Further acks take effect, but get no reply.
	MaxHeld int
	// HoldTimeout is how long a reply waits before it is dropped, in nanoseconds.
	HoldTimeout int64
}

// Defaults of Limits.
const (
	DefaultMaxUnacked   = 1_000_000
	DefaultMaxAhead     = 65_536
	DefaultMaxExhausted = 65_536
	DefaultMaxHeld      = 4096
	DefaultHoldTimeout  = int64(5 * time.Second)
)

// WithDefaults returns l with its zero fields set.
func (l Limits) WithDefaults() *Limits {
	l.MaxUnacked = cmp.Or(l.MaxUnacked, DefaultMaxUnacked)
	l.MaxAhead = cmp.Or(l.MaxAhead, DefaultMaxAhead)
	l.MaxExhausted = cmp.Or(l.MaxExhausted, DefaultMaxExhausted)
	l.MaxHeld = cmp.Or(l.MaxHeld, DefaultMaxHeld)
	l.HoldTimeout = cmp.Or(l.HoldTimeout, DefaultHoldTimeout)
	return &l
}

// Config configures a Consumer. The zero value of a field means no limit or off, unless its comment says otherwise.
type Config struct {
	// StreamID and ID name the rows of the consumer.
	StreamID record.StreamID
	ID       record.ConsumerID
	// Stream and Name are the names in ack subjects. Account and Domain select the longer form of the subject (see
	// jsapi.AckReply).
	Stream, Name    string
	Account, Domain string

	// Ack is the ack policy; flow_control acks like all.
	Ack jsapi.AckPolicy
	// AckWait is when an unacked delivery is repeated; 0 = 30 s.
	AckWait time.Duration
	// Backoff replaces AckWait. Entry n applies to delivery n+1, and the last entry to all later deliveries.
	Backoff []time.Duration
	// MaxDeliver is how often a message is delivered; below 1 = no limit. With 1
	// a delivery is recorded before it is sent.
	MaxDeliver int
	// MaxAckPending is the window of unacked messages; below 1 = Limits.MaxUnacked.
	MaxAckPending int
	// MaxWaiting is how many pull requests wait; 0 = 512.
	MaxWaiting int
	// MaxBatch, MaxExpires and MaxBytes bound a pull request.
	MaxBatch   int
	MaxExpires time.Duration
	MaxBytes   int
	// Filters are the subjects delivered; none = all.
	Filters []string
	// InactiveThreshold is how long the consumer may be unused before it expires.
	InactiveThreshold time.Duration
	// PauseUntil suspends deliveries until that cluster time, in nanoseconds.
	PauseUntil int64
	// SampleFreq is how many acks of a hundred are reported.
	SampleFreq int
	// HeadersOnly replaces the payload with a header that gives its size.
	HeadersOnly bool
	// Push sends messages to a deliver subject. Pull requests are rejected.
	Push bool
	// DeliverSubject is that subject. Messages go there between Bind and Unbind.
	DeliverSubject string
	// Heartbeat is how long a push consumer may be idle before it sends a heartbeat.
	Heartbeat time.Duration
	// FlowControl makes a push consumer wait for its subscriber to confirm what was sent.
	FlowControl bool
	// MaxFlowWindow, if positive, lowers the bytes that may wait for that confirmation.
	MaxFlowWindow int
	// ReplayOriginal spaces the stored messages as they were published.
	ReplayOriginal bool
	// RateLimit is in bits per second. RateBurst is how many bytes may be sent at once under it.
	RateLimit uint64
	RateBurst int
	// Priority chooses among the waiting requests, each of which names one of Groups. PinTimeout is how long a pinned
	// client may go without a pull.
	Priority   jsapi.PriorityPolicy
	Groups     []string
	PinTimeout time.Duration
	// Settles enables ActSettle, which the retention policies interest and workqueue need.
	Settles bool
	// Volatile keeps the cursor only in the leader's memory (ack policy none with mem_storage). It has no effect
	// together with Settles.
	Volatile bool
	// AckAnyDelivery lets the ack of an earlier delivery settle a message that has since been redelivered, as in
	// JetStream. See the package comment.
	AckAnyDelivery bool
	// Limits bounds memory; nil = the defaults.
	Limits *Limits
}

// ConfigOf converts a consumer's JetStream configuration. The caller sets the stream's names, the IDs and Settles.
func ConfigOf(c *jsapi.ConsumerConfig) Config {
	cfg := Config{
		Name: c.Name, Ack: c.AckPolicy, AckWait: c.AckWait, Backoff: c.BackOff,
		MaxDeliver: c.MaxDeliver, MaxAckPending: c.MaxAckPending, MaxWaiting: c.MaxWaiting,
		MaxBatch: c.MaxRequestBatch, MaxExpires: c.MaxRequestExpires, MaxBytes: c.MaxRequestMaxBytes,
		Filters: c.Filters(), InactiveThreshold: c.InactiveThreshold, HeadersOnly: c.HeadersOnly,
		Push: c.IsPush(), Volatile: c.MemoryStorage && c.AckPolicy == jsapi.AckNone,
		DeliverSubject: c.DeliverSubject, Heartbeat: c.Heartbeat, FlowControl: c.FlowControl,
		RateLimit: c.RateLimit, ReplayOriginal: c.ReplayPolicy == jsapi.ReplayOriginal,
		Priority: c.PriorityPolicy, Groups: c.PriorityGroups, PinTimeout: c.PinnedTTL,
	}
	if c.PauseUntil != nil && !c.PauseUntil.IsZero() {
		cfg.PauseUntil = jsapi.UnixNano(*c.PauseUntil)
	}
	return cfg
}

// setDefaults sets the fields that have defaults. It clears Volatile under Settles, because ActSettle can be repeated
// after a failure only if the changes are recorded.
func (c *Config) setDefaults() {
	c.Volatile = c.Volatile && !c.Settles
	if c.AckWait == 0 && c.Ack == jsapi.AckFlowControl && c.Push {
		c.AckWait = time.Duration(Never)
	}
	if c.AckWait == 0 {
		c.AckWait = jsapi.DefaultAckWait
	}
	if c.MaxWaiting == 0 {
		c.MaxWaiting = jsapi.DefaultMaxWaiting
	}
}

// ackWaitAfter returns the ack wait of a message's nth delivery, counted from 1.
func (c *Config) ackWaitAfter(deliveries uint32) int64 {
	if n := len(c.Backoff); n > 0 {
		return int64(c.Backoff[min(max(int(deliveries), 1), n)-1])
	}
	return int64(c.AckWait)
}

func (c *Config) matches(subject string) bool {
	if len(c.Filters) == 0 {
		return true
	}
	for _, f := range c.Filters {
		if jsapi.SubjectMatches(f, subject) {
			return true
		}
	}
	return false
}

// Never is the due time of a timer that is not set.
const Never = jsapi.Never
