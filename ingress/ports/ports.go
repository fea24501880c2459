package ports

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Msg is an incoming message. Header is the raw header block, or nil. The receiver owns both slices.
type Msg struct {
	Subject, Reply string
	Header, Data   []byte
}

// Size returns how many bytes a message counts in a queue.
func (m *Msg) Size() int {
	return len(m.Subject) + len(m.Reply) + len(m.Header) + len(m.Data) + plan.EventOverhead
}

// Conn is the CLIENT connection of an account on this node.
type Conn interface {
	// Subscribe calls h for every message on subject, on the connection's one
	// reading goroutine; h must not block. The subscription outlives reconnects.
	Subscribe(subject string, h func(*Msg)) (cancel func(), err error)
	// Flush returns when the server has processed all that was sent before.
	Flush(ctx context.Context) error
	// Publish sends a message as a client.
	Publish(subject, reply string, header, body []byte) error
	// Status returns the state of the connection.
	Status() conn.Status
	// Close ends the connection.
	Close()
}

// Outgoing is a message that leaves over a link.
type Outgoing struct {
	Subject      string
	Header, Body []byte
	// Fenced marks a message that only a leader may send. While the link is down it is rejected, not queued.
	Fenced bool
	// Reply is empty for none.
	Reply string
}

// Link is the LEAF link of an account on this node; see link.Link. Only Flush blocks.
type Link interface {
	// Send sends a message.
	Send(m *Outgoing) error
	// Deliver sends a message to an inbox, with the subject and ack reply that the client sees. After link.ErrDown or
	// link.ErrOverflow nothing was sent, and a later call may succeed.
	Deliver(inbox string, ack []byte, subject string, header, body []byte) error
	// Interest reports whether subject may have a subscriber. since is when the request that named it arrived.
	Interest(subject string, since time.Time) bool
	// Down reports whether the link is down, and since when.
	Down() (since time.Time, down bool)
	// MaxPayload is the largest header and body together, in bytes.
	MaxPayload() int
	// Limit returns the size limit of a reply, which may exceed MaxPayload, and a clause that names its setting.
	Limit() (bytes int, text string)
	// Status returns the state of the link.
	Status() link.Status
	// Flush returns when the server has processed all that was sent before.
	Flush(ctx context.Context) error
	// Subscribed reports whether the queue group, or else a plain subscriber, is subscribed to exactly this subject.
	Subscribed(subject, queue string) bool
	// WatchSubscribers calls changed whenever the result of Subscribed may have changed. changed must not block.
	WatchSubscribers(subject string, changed func()) (cancel func())
	// HasSubscriber reports whether a known subscription matches a subject.
	HasSubscriber(subject string) bool
	// HasSubscriberUnder reports whether a known subscription may match a subject that continues prefix.
	HasSubscriberUnder(prefix string) bool
	// TakeResubscribed reports, once, that a subscription to exactly this subject has ended recently.
	TakeResubscribed(subject string) bool
	// Close ends the link.
	Close()
}

// Account is an account of the hub.
type Account struct {
	Name string
	// JetStream enables the API. Without it, every request gets error 10039.
	JetStream bool
	// Silent is true if another account serves the API for this one.
	Silent bool
	// LongAcks: ack subjects name the domain and the account, because a leafnode link may lead to another JetStream.
	LongAcks bool
	// Uplink: the account is attached to other NATS servers, which may accept larger messages than Link.MaxPayload.
	Uplink bool
	// Isolated: no leafnode link or gateway can carry the account's messages.
	Isolated bool
}

// Receivers knows the subscriptions of this node's hub at this instant; see hub.Receivers. The interest table of a Link
// lags behind it.
type Receivers interface {
	// Find reports whether a message to subject may reach anybody. The subscription is comparable, and nil if its
	// messages cannot be counted.
	Find(account, subject string) (subscription any, reachable bool)
	// LeafLimit returns the largest message that the leafnodes of an account accept, or 0 if it has none.
	LeafLimit(account string) int
	// BehindLeaf reports whether a message to an inbox would cross the connection of such a leafnode.
	BehindLeaf(account, inbox string) bool
	// Received returns how many messages the hub has passed to a subscription, which may have ended.
	Received(subscription any) uint64
	// Server returns the ID of the hub of a subscription's client, and whether that is behind a route.
	Server(subscription any) (id string, routed bool)
	// Name and Language describe the client of a subscription. They are empty unless it is connected to this hub.
	Name(subscription any) string
	Language(subscription any) string
}

// Meta is this node's replica of the metadata group, group 0.
type Meta interface {
	// Get returns a row; ok is false if there is none.
	Get(key string) (record.MetaRow, bool)
	// Scan calls f for the rows whose key starts with prefix, in order.
	Scan(prefix string, f func(record.MetaRow) bool)
	// Write applies all writes if all conditions hold, else record.ErrConflict.
	// It returns when this replica has applied it.
	Write(ctx context.Context, conds []record.MetaCond, writes []record.MetaWrite) error
	// Changed returns a channel that is closed at the next change.
	Changed() <-chan struct{}
	// Leading reports whether this node leads group 0 and holds its lease.
	Leading() bool
	// GroupLeader returns the ID of a group's leader, or "" if none is known. For another node, heard is the time of its
	// last contact as the leader.
	GroupLeader(group uint32) (node string, heard time.Time)
}

// Origins finds the client of a request by its reply subject.
type Origins interface {
	// Note is called on every node when the request arrives. It must not block.
	Note(account, inbox string)
	// Describe is called on the node that has replied. It returns fields for the log, and may ask the other nodes.
	Describe(ctx context.Context, account, inbox string) []zap.Field
}
