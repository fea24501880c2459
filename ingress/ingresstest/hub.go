package ingresstest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest/metatest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Sent is a message that left over a link.
type Sent struct {
	To, Reply, Subject string // Subject: of a delivery
	Header, Body       string
	Fenced             bool
	Checks             int // of the term, before it was sent
	At                 time.Time
}

// Hub is the server that a node is connected to: its account A.
type Hub struct {
	Client *Conn
	Leaf   *Link
}

func newFakeHub() *Hub {
	return &Hub{Client: NewConn(), Leaf: &Link{received: make(map[string]uint64)}}
}

type fakeSub struct {
	Subject string
	Handler func(*ports.Msg)
}

// Conn is a CLIENT connection whose messages are injected by the test.
type Conn struct {
	running sync.WaitGroup // calls of handlers

	Mu     sync.Mutex
	n      int
	Subs   map[int]fakeSub
	closed bool
	// flushErr is what the next calls of Flush return.
	flushErr  error
	flushes   int
	published []ports.Msg
}

func NewConn() *Conn { return &Conn{Subs: make(map[int]fakeSub)} }

func (c *Conn) Subscribe(subject string, h func(*ports.Msg)) (func(), error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if c.closed {
		return nil, errors.New("closed")
	}
	c.n++
	id := c.n
	c.Subs[id] = fakeSub{subject, h}
	return func() {
		c.Mu.Lock()
		defer c.Mu.Unlock()
		delete(c.Subs, id)
	}, nil
}

func (c *Conn) Flush(ctx context.Context) error {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.flushes++
	return errors.Join(c.flushErr, ctx.Err())
}

func (c *Conn) Status() conn.Status { return conn.Status{Up: true} }

// FailFlush makes Flush fail from now on, or not.
func (c *Conn) FailFlush(err error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.flushErr = err
}

func (c *Conn) Flushed() int {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.flushes
}

func (c *Conn) Publish(subject, reply string, header, body []byte) error {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.published = append(c.published, ports.Msg{Subject: subject, Reply: reply, Header: header, Data: body})
	return nil
}

// Forwarded returns what the node published as a client.
func (c *Conn) Forwarded() []ports.Msg {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return slices.Clone(c.published)
}

// Close returns when no handler runs any more, as that of a real connection does.
func (c *Conn) Close() {
	c.Mu.Lock()
	c.closed = true
	c.Mu.Unlock()
	c.running.Wait()
}

// Inject hands a message to everybody who subscribed its subject; it returns how many did.
func (c *Conn) Inject(m ports.Msg) int {
	c.Mu.Lock()
	var to []func(*ports.Msg)
	for _, s := range c.Subs {
		if !c.closed && jsapi.SubjectMatches(s.Subject, m.Subject) {
			to = append(to, s.Handler)
		}
	}
	c.running.Add(1)
	defer c.running.Done()
	c.Mu.Unlock()
	for _, h := range to {
		got := ports.Msg{
			Subject: m.Subject, Reply: m.Reply, Header: bytes.Clone(m.Header), Data: bytes.Clone(m.Data),
		}
		h(&got)
	}
	return len(to)
}

// Handler returns the handler of a subscription, to pass it a message that was in transit when it ended.
func (c *Conn) Handler(subject string) func(*ports.Msg) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for _, s := range c.Subs {
		if s.Subject == subject {
			return s.Handler
		}
	}
	return nil
}

func (c *Conn) subscribes(subject string) bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for _, s := range c.Subs {
		if jsapi.SubjectMatches(s.Subject, subject) {
			return true
		}
	}
	return false
}

// Subjects lists what is subscribed, but for the API.
func (c *Conn) Subjects() []string {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	var out []string
	for _, s := range c.Subs {
		if !strings.HasPrefix(s.Subject, jsapi.DefaultPrefix) && !strings.HasPrefix(s.Subject, "$JS.ACK.") &&
			!strings.HasPrefix(s.Subject, "$JS.FC.") {
			out = append(out, s.Subject)
		}
	}
	slices.Sort(out)
	return out
}

// Link keeps what is sent.
type Link struct {
	// MaxBytes is max_payload, by default 1 MiB.
	MaxBytes int

	Mu          sync.Mutex
	Messages    []Sent
	gone        map[string]bool    // subjects that nobody listens on
	watchers    map[*func()]string // the subject of each
	received    map[string]uint64  // messages per subject while it had a subscriber; nil = not counted
	full        string             // Send overflows for this subject
	down        bool               // for what is fenced: the rest is kept
	bad         error              // what Deliver returns, if not nil
	CountChecks func() int         // of checks; may be nil
}

func (l *Link) add(m *Sent) {
	if l.CountChecks != nil {
		m.Checks = l.CountChecks()
	}
	m.At = time.Now()
	l.Messages = append(l.Messages, *m)
	if l.received != nil && !l.gone[m.To] {
		l.received[m.To]++
	}
}

func (l *Link) countReceived(subject string) uint64 {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return l.received[subject]
}

func (l *Link) Send(m *ports.Outgoing) error {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if l.full == m.Subject {
		return link.ErrOverflow
	}
	if l.down && m.Fenced {
		return errors.New("the link is down")
	}
	l.add(&Sent{To: m.Subject, Reply: m.Reply, Header: string(m.Header), Body: string(m.Body), Fenced: m.Fenced})
	return nil
}

// FailDeliveries makes Deliver fail from now on, or not.
func (l *Link) FailDeliveries(err error) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.bad = err
}

func (l *Link) SetDown(down bool) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.down = down
}

func (l *Link) Deliver(inbox string, ack []byte, subject string, header, body []byte) error {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if l.bad != nil {
		return l.bad
	}
	l.add(&Sent{
		To: inbox, Reply: string(ack), Subject: subject, Header: string(header), Body: string(body), Fenced: true,
	})
	return nil
}

func (l *Link) Interest(subject string, _ time.Time) bool {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return !l.gone[subject] && subject != jsapi.SubjectAPIAudit
}

func (l *Link) Down() (time.Time, bool) { return time.Time{}, false }

func (l *Link) MaxPayload() int { return cmp.Or(l.MaxBytes, 1<<20) }

func (l *Link) Limit() (int, string) {
	return l.MaxPayload(), fmt.Sprint("max_payload is ", l.MaxPayload())
}

func (l *Link) Status() link.Status { return link.Status{Up: true} }

func (l *Link) Flush(ctx context.Context) error { return ctx.Err() }

func (l *Link) Subscribed(subject, _ string) bool { return l.HasSubscriber(subject) }

func (l *Link) HasSubscriber(subject string) bool { return l.Interest(subject, time.Time{}) }

func (l *Link) HasSubscriberUnder(string) bool { return true }

func (l *Link) TakeResubscribed(string) bool { return false }

func (l *Link) WatchSubscribers(subject string, changed func()) (cancel func()) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if l.watchers == nil {
		l.watchers = make(map[*func()]string)
	}
	l.watchers[&changed] = subject
	return func() {
		l.Mu.Lock()
		defer l.Mu.Unlock()
		delete(l.watchers, &changed)
	}
}

// SetSubscribed adds or removes the subscriber of a subject. At first, every subject has one.
func (l *Link) SetSubscribed(subject string, subscribed bool) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if l.gone == nil {
		l.gone = make(map[string]bool)
	}
	l.gone[subject] = !subscribed
	for changed, watched := range l.watchers {
		if watched == subject {
			(*changed)()
		}
	}
}

func (l *Link) Close() {}

// To returns what was sent to a subject.
func (l *Link) To(subject string) []Sent {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	var out []Sent
	for i := range l.Messages {
		if l.Messages[i].To == subject {
			out = append(out, l.Messages[i])
		}
	}
	return out
}

// Meta is group 0 as all nodes of a test hold it.
type Meta struct {
	*metatest.Rows

	Leader  string            // of group 0
	Leaders map[uint32]string // of the others
	// Dead: since when nobody heard of the leader of a group.
	Dead map[uint32]time.Time
	// Asked: how often Leading was true; it is Limit times, 0 = for ever.
	Asked, Limit int
}

func newFakeMeta() *Meta {
	return &Meta{
		Rows: metatest.New(), Leaders: make(map[uint32]string),
		Dead: make(map[uint32]time.Time),
	}
}

// metaView is Meta on one node.
type metaView struct {
	*Meta
	node string
	lags *atomic.Bool
}

func (v metaView) Get(key string) (record.MetaRow, bool) {
	if v.lags.Load() {
		return record.MetaRow{}, false
	}
	return v.Meta.Get(key)
}

func (m *Meta) Block(gate chan struct{}) { m.Set(func() { m.Gate = gate }) }

func (v metaView) Leading() (leading bool) {
	v.Set(func() {
		leading = v.Leader == v.node && (v.Limit == 0 || v.Asked < v.Limit)
		if leading {
			v.Asked++
		}
	})
	return leading
}

func (v metaView) GroupLeader(group uint32) (node string, heard time.Time) {
	v.Set(func() {
		heard, node = time.Now(), v.Leaders[group]
		if at, ok := v.Dead[group]; ok {
			heard = at
		}
		if group == 0 {
			node = v.Leader
		}
	})
	return node, heard
}

func (l *Link) Overflow(subject string) {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.full = subject
}

func (c *Conn) Count() int {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return len(c.Subs)
}
