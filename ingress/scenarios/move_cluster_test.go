package scenarios_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest/metatest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// moveWorld is a cluster with two stream groups in virtual time. Each group is one real store that holds what Raft has
// committed. The nodes share a message bus, and every commit, call and write to group 0 takes time.
type moveWorld struct {
	t      *testing.T
	meta   *metatest.Rows
	groups map[uint32]*ingresstest.Group
	change func(*Config)
	bus    chan busMsg
	tasks  sync.WaitGroup // faults in progress

	// onPoint is called before and after each effect of a move, on the goroutine that causes it. An error fails the effect
	// or, afterwards, hides its success.
	onPoint atomic.Pointer[func(point string) error]
	layout  atomic.Pointer[Layout]
	skew    atomic.Int64 // of the clock of group 2
	serial  atomic.Uint64

	mu      sync.Mutex
	nodes   []*moveNode // all that were ever started
	terms   map[uint32]*moveTerm
	inboxes map[string]chan busMsg
	past    map[string]record.MetaRow // group 0 while Q was being created
}

type busMsg struct {
	Msg

	to string // the subject that it is routed by
	at time.Time
}

const (
	commitDelay = 2 * time.Millisecond
	// replayDelay is how long a restarted node has an old directory.
	replayDelay = 400 * time.Millisecond
)

// inMoveWorld runs a test in which group 1 and group 2 have different leaders. change may be nil.
func inMoveWorld(t *testing.T, change func(*Config), f func(w *moveWorld)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &moveWorld{
			t: t, meta: metatest.New(), change: change, bus: make(chan busMsg, 1<<12),
			groups: map[uint32]*ingresstest.Group{1: ingresstest.NewGroup(t), 2: ingresstest.NewGroup(t)},
			terms:  make(map[uint32]*moveTerm), inboxes: make(map[string]chan busMsg),
		}
		w.open(1)
		stopped := make(chan struct{})
		go w.route(stopped)
		t.Cleanup(func() {
			w.onPoint.Store(nil)
			w.tasks.Wait()
			for _, n := range w.allNodes() {
				n.powerOff()
				n.close()
			}
			close(stopped)
		})
		w.start(nil) // it leads group 0, and never fails
		w.start(nil).lead(1)
		w.start(nil).lead(2)
		pass(10 * time.Millisecond)
		f(w)
	})
}

// open makes new streams go to one of these groups.
func (w *moveWorld) open(groups ...uint32) {
	w.layout.Store(&Layout{Groups: []uint32{1, 2}, Open: groups})
}

func (w *moveWorld) point(name string) error {
	if f := w.onPoint.Load(); f != nil {
		return (*f)(name)
	}
	return nil
}

func (w *moveWorld) allNodes() []*moveNode {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.nodes)
}

func (w *moveWorld) term(group uint32) *moveTerm {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.terms[group]
}

func (w *moveWorld) route(stopped <-chan struct{}) {
	for {
		select {
		case msg := <-w.bus:
			w.deliver(msg)
		case <-stopped:
			return
		}
	}
}

func (w *moveWorld) deliver(msg busMsg) {
	w.mu.Lock()
	inbox := w.inboxes[msg.to]
	w.mu.Unlock()
	if inbox != nil {
		inbox <- msg
		return
	}
	var handlers []func(*Msg)
	for _, n := range w.allNodes() {
		n.conn.Mu.Lock()
		for _, s := range n.conn.Subs {
			if !n.off.Load() && jsapi.SubjectMatches(s.Subject, msg.to) {
				handlers = append(handlers, s.Handler)
			}
		}
		n.conn.Mu.Unlock()
	}
	for _, h := range handlers {
		h(&Msg{Subject: msg.Subject, Reply: msg.Reply, Header: bytes.Clone(msg.Header), Data: bytes.Clone(msg.Data)})
	}
}

func (w *moveWorld) send(to string, msg Msg) {
	msg.Header, msg.Data = bytes.Clone(msg.Header), bytes.Clone(msg.Data)
	w.bus <- busMsg{msg, to, time.Now()}
}

// inbox returns a new reply subject of a client, and what arrives there.
func (w *moveWorld) inbox(size int) (string, chan busMsg) {
	subject, replies := fmt.Sprint("_INBOX.", w.serial.Add(1)), make(chan busMsg, size)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inboxes[subject] = replies
	return subject, replies
}

// request returns the first reply to a message, or false after the timeout.
func (w *moveWorld) request(subject, hdr, body string, timeout time.Duration) (busMsg, bool) {
	inbox, replies := w.inbox(8)
	w.send(subject, Msg{Subject: subject, Reply: inbox, Header: []byte(hdr), Data: []byte(body)})
	select {
	case reply := <-replies:
		return reply, true
	case <-time.After(timeout):
		return busMsg{}, false
	}
}

// row returns the current directory row of a stream.
func (w *moveWorld) row(name string) record.StreamRow {
	row, _ := directory.New(w.meta).Row("A", name)
	return row
}

// rows returns the rows that a group has of some streams.
func (w *moveWorld) rows(group uint32, ids ...record.StreamID) map[string]string {
	rows := make(map[string]string)
	err := w.groups[group].Store.ExportRows(func(key, value []byte) error {
		id := key[1:]
		if key[0] == 'B' {
			id = key[9:]
		}
		if slices.Contains(ids, record.StreamID(binary.BigEndian.Uint32(id))) {
			rows[string(key)] = string(value)
		}
		return nil
	})
	if err != nil {
		w.t.Error(err)
	}
	return rows
}

// moveNode is one process. It implements Link and Meta.
type moveNode struct {
	fakeLink
	w    *moveWorld
	name string
	srv  *ingress.Server
	conn *fakeConn
	off  atomic.Bool
	// old is its directory until it has caught up.
	old atomic.Pointer[map[string]record.MetaRow]

	closed sync.Once
	terms  []*moveTerm // guarded by w.mu
}

// start starts a node. Unless old is nil, it shows those rows of group 0 for a while.
func (w *moveWorld) start(old map[string]record.MetaRow) *moveNode {
	n := &moveNode{w: w, conn: ingresstest.NewConn()}
	if old != nil {
		n.old.Store(&old)
		w.tasks.Go(func() {
			<-time.After(replayDelay)
			n.old.Store(nil)
			w.meta.Set(w.meta.Notify)
		})
	}
	w.mu.Lock()
	n.name, w.nodes = fmt.Sprint("n", len(w.nodes)), append(w.nodes, n)
	w.mu.Unlock()
	cfg := Config{
		Layout: w.layout.Load, CallMover: n.callMover, MoveRate: 1 << 20,
		ReadIndex: func(ctx context.Context, _ uint32) error { return n.catchUp(ctx) },
	}
	if w.change != nil {
		w.change(&cfg)
	}
	var err error
	alone := ingresstest.Alone{Name: n.name, Client: moveConn{n}, Leaf: n}
	n.srv, err = ingress.New(cfg.For(n.name, alone), n, func(group uint32) plan.Store { return storeView{Store: w.groups[group].Store} })
	if err != nil {
		w.t.Error(err)
	}
	return n
}

// powerOff cuts the node off at once. Its proposals in flight are lost.
func (n *moveNode) powerOff() {
	n.off.Store(true)
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	for _, term := range n.terms {
		term.depose()
		term.cancel()
	}
}

// close waits for the goroutines of a node that is off.
func (n *moveNode) close() {
	n.closed.Do(func() {
		n.w.mu.Lock()
		terms := slices.Clone(n.terms)
		n.w.mu.Unlock()
		for _, term := range terms {
			term.running.Wait()
		}
		n.srv.Close()
	})
}

var errPowerOff = errors.New("the node is off")

// moveConn is the Conn of a node.
type moveConn struct{ *moveNode }

func (moveConn) Status() conn.Status { return conn.Status{Up: true} }

func (n *moveNode) Leading() bool { return n.name == "n0" }

func (n *moveNode) Changed() <-chan struct{} { return n.w.meta.Changed() }

func (n *moveNode) Subscribe(subject string, h func(*Msg)) (func(), error) {
	return n.conn.Subscribe(subject, h)
}

func (n *moveNode) Flush(ctx context.Context) error {
	<-time.After(time.Millisecond)
	return ctx.Err()
}

func (n *moveNode) Publish(subject, reply string, header, body []byte) error {
	return n.Deliver(subject, []byte(reply), subject, header, body)
}

func (n *moveNode) Send(o *ports.Outgoing) error {
	return n.Publish(o.Subject, o.Reply, o.Header, o.Body)
}

func (n *moveNode) Deliver(inbox string, ack []byte, subject string, header, body []byte) error {
	if !n.off.Load() {
		n.w.send(inbox, Msg{Subject: subject, Reply: string(ack), Header: header, Data: body})
	}
	return nil
}

func (n *moveNode) GroupLeader(group uint32) (string, time.Time) {
	if group == 0 {
		return "n0", time.Now()
	}
	if term := n.w.term(group); term != nil && term.Check() == nil {
		return term.node.name, time.Now()
	}
	return "", time.Time{}
}

func (n *moveNode) replica() *metatest.Rows {
	if old := n.old.Load(); old != nil {
		return &metatest.Rows{All: *old}
	}
	return n.w.meta
}

func (n *moveNode) Get(key string) (record.MetaRow, bool) { return n.replica().Get(key) }

func (n *moveNode) Scan(prefix string, f func(record.MetaRow) bool) { n.replica().Scan(prefix, f) }

func (n *moveNode) catchUp(ctx context.Context) error {
	for more := true; more; more = n.old.Load() != nil {
		select {
		case <-time.After(commitDelay):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// effect runs f between two points. A node that is off has no effect.
func (n *moveNode) effect(name string, f func() error) error {
	if err := n.w.point("before " + name); err != nil {
		return err
	}
	if n.off.Load() {
		return errPowerOff
	}
	if err := f(); err != nil {
		return err
	}
	return n.w.point("after " + name)
}

func (n *moveNode) Write(ctx context.Context, conds []record.MetaCond, writes []record.MetaWrite) error {
	if err := n.catchUp(ctx); err != nil {
		return err
	}
	name := "other write"
	for _, write := range writes {
		if write.Key == record.MoveCountKey {
			name = "commit"
		} else if strings.HasPrefix(write.Key, record.MovePrefix) && write.Value != nil {
			name = "record"
		}
	}
	w := n.w
	return n.effect(name, func() error {
		err := w.meta.Write(context.WithoutCancel(ctx), conds, writes)
		if w.row("Q").Phase == record.StreamCreating {
			w.meta.Set(func() { w.past = maps.Clone(w.meta.All) })
		}
		return err
	})
}

func (n *moveNode) callMover(ctx context.Context, group uint32, step []byte) (reply []byte, err error) {
	<-time.After(time.Millisecond)
	err = n.effect("call", func() error {
		target := n.w.term(group).node
		mover, err := target.srv.Mover(group)
		if err == nil {
			reply, err = mover.Serve(ctx, step)
		}
		if target.off.Load() {
			return errPowerOff
		}
		return err
	})
	return reply, err
}

// moveTerm is a term whose proposals commit after commitDelay.
type moveTerm struct {
	*fakeTerm
	node      *moveNode
	group     uint32
	proposals chan timedProposal
	cancel    context.CancelFunc
	running   sync.WaitGroup
	stalled   atomic.Bool
}

type timedProposal struct {
	*record.Proposal
	due time.Time
}

// lead begins the next term of a group on this node.
func (n *moveNode) lead(group uint32) {
	w := n.w
	ctx, cancel := context.WithCancel(context.Background())
	term := &moveTerm{
		fakeTerm: ingresstest.NewTerm(w.groups[group], w.serial.Add(1)), node: n, group: group,
		proposals: make(chan timedProposal, 16), cancel: cancel,
	}
	w.mu.Lock()
	w.terms[group], n.terms = term, append(n.terms, term)
	w.mu.Unlock()
	term.running.Go(func() {
		n.srv.Lead(ctx, group, term, storeView{Store: w.groups[group].Store})
		close(term.proposals)
	})
	term.running.Go(func() {
		for p := range term.proposals {
			<-time.After(time.Until(p.due))
			term.apply(p.Proposal)
		}
	})
}

// depose takes the lease and the ability to commit from a term, whose node does not notice.
func (t *moveTerm) depose() { t.Set(func() { t.Ended = true }) }

func (t *moveTerm) Propose(p *record.Proposal) {
	t.proposals <- timedProposal{p, time.Now().Add(commitDelay)}
}

func (t *moveTerm) Now() int64 {
	if t.group == 2 {
		return time.Now().UnixNano() + t.node.w.skew.Load()
	}
	return time.Now().UnixNano()
}

func (t *moveTerm) apply(p *record.Proposal) {
	for t.stalled.Load() {
		<-time.After(10 * time.Millisecond)
	}
	name, w := describeEnvelope(p.Entry), t.node.w
	if name == "clean-up" {
		name = fmt.Sprint("clean-up of group ", t.group)
	}
	if name != "" {
		_ = w.point("before " + name)
	}
	if t.Check() != nil {
		return
	}
	p.Durable()
	err := t.Group.Apply(p.Entry, t.Number())
	if name != "" {
		_ = w.point("after " + name)
	}
	if !t.node.off.Load() {
		p.Done(err)
	}
}

// describeEnvelope names the step of a move that an entry carries, or returns "".
func describeEnvelope(entry []byte) (name string) {
	e, _ := command.ParseEnvelope(entry)
	_ = e.Each(func(t command.Type, body []byte) error {
		if t == command.Rows {
			name = "rows"
		}
		if s, err := command.ParseSweep(body); t == command.Sweep && err == nil && s.Kind == plan.SweepMove {
			name = "clean-up"
			if _, state, ok := strings.Cut(string(s.Cursor), `"state":"`); ok {
				name = strings.TrimSuffix(state, `"}`)
			}
		}
		return nil
	})
	return name
}
