package ingress

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/metatest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
)

// sent is a message that left over a link.
type sent struct {
	to, reply, subject string // subject: of a delivery
	header, body       string
	fenced             bool
	checks             int // of the term, before it was sent
	at                 time.Time
}

// fakeHub is the server that a node is connected to: its account A.
type fakeHub struct {
	conn *fakeConn
	link *fakeLink
}

func newFakeHub() *fakeHub {
	return &fakeHub{conn: &fakeConn{subs: make(map[int]fakeSub)}, link: &fakeLink{}}
}

func (h *fakeHub) Accounts() []Account {
	return []Account{{Name: "A", JetStream: true, Isolated: true}}
}
func (h *fakeHub) Conn(string) (Conn, error) { return h.conn, nil }
func (h *fakeHub) Link(string) (Link, error) { return h.link, nil }

type fakeSub struct {
	subject string
	h       func(*Msg)
}

// fakeConn is a CLIENT connection whose messages are injected by the test.
type fakeConn struct {
	running sync.WaitGroup // calls of handlers

	mu     sync.Mutex
	n      int
	subs   map[int]fakeSub
	closed bool
	// flushErr is what the next calls of Flush return.
	flushErr  error
	flushes   int
	published []Msg
}

func (c *fakeConn) Subscribe(subject string, h func(*Msg)) (func(), error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errors.New("closed")
	}
	c.n++
	id := c.n
	c.subs[id] = fakeSub{subject, h}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.subs, id)
	}, nil
}

func (c *fakeConn) Flush(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushes++
	return errors.Join(c.flushErr, ctx.Err())
}

// failFlush makes Flush fail from now on, or not.
func (c *fakeConn) failFlush(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushErr = err
}

func (c *fakeConn) flushed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flushes
}

func (c *fakeConn) Publish(subject, reply string, header, body []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.published = append(c.published, Msg{Subject: subject, Reply: reply, Header: header, Data: body})
	return nil
}

// forwarded returns what the node published as a client.
func (c *fakeConn) forwarded() []Msg {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.published)
}

// Close returns when no handler runs any more, as that of a real connection does.
func (c *fakeConn) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.running.Wait()
}

// inject hands a message to everybody who subscribed its subject; it returns how many did.
func (c *fakeConn) inject(m Msg) int {
	c.mu.Lock()
	var to []func(*Msg)
	for _, s := range c.subs {
		if !c.closed && jsapi.SubjectMatches(s.subject, m.Subject) {
			to = append(to, s.h)
		}
	}
	c.running.Add(1)
	defer c.running.Done()
	c.mu.Unlock()
	for _, h := range to {
		got := Msg{
			Subject: m.Subject, Reply: m.Reply, Header: bytes.Clone(m.Header), Data: bytes.Clone(m.Data),
		}
		h(&got)
	}
	return len(to)
}

// handler returns the handler of a subscription, to pass it a message that was in transit when it ended.
func (c *fakeConn) handler(subject string) func(*Msg) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.subs {
		if s.subject == subject {
			return s.h
		}
	}
	return nil
}

// subjects lists what is subscribed, but for the API.
func (c *fakeConn) subjects() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []string
	for _, s := range c.subs {
		if !strings.HasPrefix(s.subject, jsapi.DefaultPrefix) && !strings.HasPrefix(s.subject, "$JS.ACK.") &&
			!strings.HasPrefix(s.subject, "$JS.FC.") {
			out = append(out, s.subject)
		}
	}
	slices.Sort(out)
	return out
}

// fakeLink keeps what is sent.
type fakeLink struct {
	mu    sync.Mutex
	sent  []sent
	gone  map[string]bool // subjects that nobody listens on
	full  string          // Send overflows for this subject
	down  bool            // for what is fenced: the rest is kept
	bad   error           // what Deliver returns, if not nil
	count func() int      // of checks; may be nil
}

func (l *fakeLink) add(m *sent) {
	if l.count != nil {
		m.checks = l.count()
	}
	m.at = time.Now()
	l.sent = append(l.sent, *m)
}

func (l *fakeLink) Send(m *Outgoing) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.full == m.Subject {
		return link.ErrOverflow
	}
	if l.down && m.Fenced {
		return errors.New("the link is down")
	}
	l.add(&sent{to: m.Subject, reply: m.Reply, header: string(m.Header), body: string(m.Body), fenced: m.Fenced})
	return nil
}

// refuse makes Deliver fail from now on, or not.
func (l *fakeLink) refuse(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bad = err
}

func (l *fakeLink) setDown(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = down
}

func (l *fakeLink) Deliver(inbox string, ack []byte, subject string, header, body []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bad != nil {
		return l.bad
	}
	l.add(&sent{
		to: inbox, reply: string(ack), subject: subject, header: string(header), body: string(body), fenced: true,
	})
	return nil
}

func (l *fakeLink) Interest(subject string, _ time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.gone[subject] && subject != jsapi.SubjectAPIAudit
}

func (l *fakeLink) Down() (time.Time, bool) { return time.Time{}, false }
func (l *fakeLink) MaxPayload() int         { return 1 << 20 }
func (l *fakeLink) Close()                  {}

// to returns what was sent to a subject.
func (l *fakeLink) to(subject string) []sent {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []sent
	for _, m := range l.sent {
		if m.to == subject {
			out = append(out, m)
		}
	}
	return out
}

// fakeMeta is group 0 as all nodes of a test hold it.
type fakeMeta struct {
	*metatest.Rows

	leader  string            // of group 0
	leaders map[uint32]string // of the others
	// dead: since when nobody heard of the leader of a group.
	dead map[uint32]time.Time
	// asked: how often Leading was true; it is limit times, 0 = for ever.
	asked, limit int
}

func newFakeMeta() *fakeMeta {
	return &fakeMeta{
		Rows: metatest.New(), leaders: make(map[uint32]string),
		dead: make(map[uint32]time.Time),
	}
}

// metaView is fakeMeta on one node.
type metaView struct {
	*fakeMeta
	node string
}

func (m *fakeMeta) set(f func()) { m.Set(f) }

func (m *fakeMeta) block(gate chan struct{}) { m.Set(func() { m.Gate = gate }) }

func (v metaView) Leading() (leading bool) {
	v.Set(func() {
		if leading = v.leader == v.node && (v.limit == 0 || v.asked < v.limit); leading {
			v.asked++
		}
	})
	return leading
}

func (v metaView) GroupLeader(group uint32) (node string, heard time.Time) {
	v.Set(func() {
		heard, node = time.Now(), v.leaders[group]
		if at, ok := v.dead[group]; ok {
			heard = at
		}
		if group == 0 {
			node = v.leader
		}
	})
	return node, heard
}
