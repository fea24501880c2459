package ingresstest

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Cluster is a cluster in a bubble of virtual time: group 0 as a map, one group with
// one store that all nodes share, and the nodes' servers.
type Cluster struct {
	T       *testing.T
	Meta    *Meta
	Group   *Group
	terms   uint64
	Inboxes int

	mu           sync.Mutex
	nodes        []*Node // guarded by mu
	workerRounds atomic.Uint64
}

// Node is one server.
type Node struct {
	*Cluster
	Name   string
	Server *ingress.Server
	Hub    *Hub
	Term   *Term // nil while it does not lead
	// DirectoryLags makes the node find no stream by its name, and makes its ReadIndex fail, as just after a restart.
	DirectoryLags atomic.Bool

	Cancel  context.CancelFunc
	done    chan struct{}
	crashed atomic.Bool
}

// Run runs a test in virtual time with one node, n, that leads everything.
func Run(t *testing.T, cfg Config, f func(t *testing.T, n *Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &Cluster{T: t, Meta: newFakeMeta(), Group: NewGroup(t)}
		n := w.AddNode("n1", cfg)
		w.Meta.Set(func() { w.Meta.Leader = "n1" })
		n.Lead()
		f(t, n)
	})
}

func (n *Node) metaView() metaView { return metaView{n.Meta, n.Name, &n.DirectoryLags} }

// AddNode starts a server; it is closed with the test.
func (w *Cluster) AddNode(name string, cfg Config) *Node {
	w.T.Helper()
	n := &Node{Cluster: w, Name: name, Hub: newFakeHub()}
	surroundings := member{Alone{Name: name, Client: n.Hub.Client, Leaf: n.Hub.Leaf}, n}
	srv, err := ingress.New(cfg.For(name, surroundings), n.metaView(), func(uint32) plan.Store { return Store{w.Group.Store} })
	if err != nil {
		w.T.Fatal(err)
	}
	n.Server = srv
	w.mu.Lock()
	w.nodes = append(w.nodes, n)
	w.mu.Unlock()
	w.T.Cleanup(func() {
		n.EndTerm()
		srv.Close()
	})
	return n
}

// Lead begins the next term of the group on this node.
func (n *Node) Lead() *Term {
	n.terms++
	n.crashed.Store(false)
	n.Term = NewTerm(n.Group, n.terms)
	n.Meta.Set(func() { n.Meta.Leaders[1] = n.Name })
	ctx, cancel := context.WithCancel(n.T.Context())
	n.Cancel, n.done = cancel, make(chan struct{})
	term, done := n.Term, n.done
	go func() {
		defer close(done)
		n.Server.Lead(ctx, 1, term, Store{n.Group.Store})
	}()
	synctest.Wait()
	return term
}

// EndTerm ends this node's term; what waits in it never gets an outcome.
func (n *Node) EndTerm() {
	if n.Term == nil {
		return
	}
	n.Term.Set(func() { n.Term.Ended = true })
	n.Meta.Set(func() { delete(n.Meta.Leaders, 1) })
	n.Cancel()
	<-n.done
	n.Term = nil
	synctest.Wait()
}

// Stall stops the engine until the function returned is called.
func (n *Node) Stall() (goOn func()) {
	stop := make(chan struct{})
	n.Engine().Post(func() { <-stop })
	synctest.Wait()
	return func() {
		close(stop)
		synctest.Wait()
	}
}

// NewInbox returns a reply subject that was never used.
func (w *Cluster) NewInbox() string {
	w.Inboxes++
	return fmt.Sprintf("_INBOX.%d", w.Inboxes)
}

// Send injects a message with a new reply subject, which it returns.
func (n *Node) Send(subject, header, body string) string {
	inbox := n.NewInbox()
	n.Hub.Client.Inject(ports.Msg{Subject: subject, Reply: inbox, Header: []byte(header), Data: []byte(body)})
	synctest.Wait()
	return inbox
}

// Publish injects a message and returns its reply subject; it must reach exactly one subscription.
func (n *Node) Publish(subject, header, body string) string {
	n.T.Helper()
	inbox := n.NewInbox()
	m := ports.Msg{Subject: subject, Reply: inbox, Header: []byte(header), Data: []byte(body)}
	if got := n.Hub.Client.Inject(m); got != 1 {
		n.T.Fatalf("%s reached %d subscriptions, want 1", subject, got)
	}
	synctest.Wait()
	return inbox
}

// Reply returns the one answer that came to an inbox.
func (n *Node) Reply(inbox string) Sent {
	n.T.Helper()
	got := n.Hub.Leaf.To(inbox)
	if len(got) != 1 {
		n.T.Fatalf("%d answers to %s, want 1: %+v", len(got), inbox, got)
	}
	return got[0]
}

// WantNoReply fails if an answer came to an inbox.
func (n *Node) WantNoReply(inbox, why string) {
	n.T.Helper()
	if got := n.Hub.Leaf.To(inbox); len(got) != 0 {
		n.T.Fatalf("answered, but %s: %+v", why, got)
	}
}

// WantAck checks the answer of a publish byte for byte.
func (n *Node) WantAck(inbox, body string) {
	n.T.Helper()
	if got := n.Reply(inbox); got.Body != body || got.Header != "" {
		n.T.Fatalf("answered %q with header %q, want %q without", got.Body, got.Header, body)
	}
}

// WantError checks that the answer is an error with this code and text.
func (n *Node) WantError(inbox string, code jsapi.ErrCode, text string) {
	n.T.Helper()
	var got struct {
		Error *jsapi.Error `json:"error"`
	}
	a := n.Reply(inbox)
	if err := json.Unmarshal([]byte(a.Body), &got); err != nil {
		n.T.Fatalf("answer %q: %v", a.Body, err)
	}
	if got.Error == nil || got.Error.ErrCode != code || !strings.Contains(got.Error.Description, text) {
		n.T.Fatalf("answered %q, want error %d with %q", a.Body, code, text)
	}
}

// Request sends a request and decodes its one answer.
func Request[T any](n *Node, verb string, req any) T {
	n.T.Helper()
	body := ""
	switch r := req.(type) {
	case nil:
	case string:
		body = r
	default:
		b, err := json.Marshal(r)
		if err != nil {
			n.T.Fatal(err)
		}
		body = string(b)
	}
	inbox := n.Send(jsapi.DefaultPrefix+"."+verb, "", body)
	var out T
	if err := json.Unmarshal([]byte(n.Reply(inbox).Body), &out); err != nil {
		n.T.Fatal(err)
	}
	return out
}

// MustRequest is Request for a call that succeeds.
func MustRequest[T any](n *Node, verb string, req any) T {
	n.T.Helper()
	type failed struct {
		Error *jsapi.Error `json:"error"`
	}
	body := Request[json.RawMessage](n, verb, req)
	var e failed
	if err := json.Unmarshal(body, &e); err != nil || e.Error != nil {
		n.T.Fatalf("%s: %s", verb, body)
	}
	var out T
	if err := json.Unmarshal(body, &out); err != nil {
		n.T.Fatal(err)
	}
	return out
}

type M map[string]any

// CreateStream creates a stream S of subject s.> with further settings.
func (n *Node) CreateStream(settings M) {
	n.T.Helper()
	cfg := M{
		"name": "S", "subjects": []string{"s.>"}, "retention": "limits", "storage": "file", "discard": "old",
		"num_replicas": 1, "max_msgs": -1, "max_bytes": -1, "max_age": 0, "max_msgs_per_subject": -1,
		"max_msg_size": -1, "max_consumers": -1,
	}
	for k, v := range settings {
		cfg[k] = v
	}
	MustRequest[jsapi.StreamCreateResponse](n, "STREAM.CREATE.S", cfg)
}

// CreateConsumer creates a durable consumer of S.
func (n *Node) CreateConsumer(name string, settings M) {
	n.T.Helper()
	cfg := M{"durable_name": name, "ack_policy": "explicit", "ack_wait": 30 * time.Second}
	for k, v := range settings {
		cfg[k] = v
	}
	MustRequest[jsapi.ConsumerResponse](n, "CONSUMER.DURABLE.CREATE.S."+name, M{"stream_name": "S", "config": cfg})
}

func (n *Node) StreamState() jsapi.StreamState {
	n.T.Helper()
	return MustRequest[jsapi.StreamInfoResponse](n, "STREAM.INFO.S", nil).State
}

func (n *Node) ConsumerInfo(name string) *jsapi.ConsumerInfo {
	n.T.Helper()
	return MustRequest[jsapi.ConsumerResponse](n, "CONSUMER.INFO.S."+name, nil).ConsumerInfo
}

// Pull asks a consumer of S for messages; it returns the inbox that they go to.
func (n *Node) Pull(name, body string) string {
	return n.Send(jsapi.DefaultPrefix+".CONSUMER.MSG.NEXT.S."+name, "", body)
}

// Deliveries are the messages, not the statuses, that came to an inbox.
func (n *Node) Deliveries(inbox string) []Sent {
	var out []Sent
	for _, s := range n.Hub.Leaf.To(inbox) {
		if s.Subject != "" {
			out = append(out, s)
		}
	}
	return out
}

// Seqs are the stream sequences of deliveries.
func (n *Node) Seqs(msgs []Sent) []uint64 {
	n.T.Helper()
	var out []uint64
	for _, s := range msgs {
		r, ok := jsapi.ParseAckReply(s.Reply)
		if !ok {
			n.T.Fatalf("reply %q", s.Reply)
		}
		out = append(out, r.StreamSeq)
	}
	return out
}

// Ack sends an ack without asking for an answer.
func (n *Node) Ack(reply, payload string) {
	n.Hub.Client.Inject(ports.Msg{Subject: reply, Data: []byte(payload)})
	synctest.Wait()
}

const ackHeader = "NATS/1.0\r\nHoldfast-Ack: %s\r\n\r\n"

func WithAck(level string) string { return fmt.Sprintf(ackHeader, level) }

func Header(kv ...string) string {
	b := "NATS/1.0\r\n"
	for i := 0; i < len(kv); i += 2 {
		b += kv[i] + ": " + kv[i+1] + "\r\n"
	}
	return b + "\r\n"
}

// Wait returns when every goroutine of the bubble waits.
func Wait() { synctest.Wait() }

// Advance lets virtual time pass.
func Advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// Crash makes a node a dead leader: it is still named as the leader of all groups, nobody
// hears of it, and nothing of it comes or goes.
func (n *Node) Crash() {
	n.crashed.Store(true)
	n.Term.Set(func() { n.Term.Lease = false })
	now := time.Now()
	n.Meta.Set(func() {
		n.Meta.Leader = n.Name
		n.Meta.Leaders[1] = n.Name
		n.Meta.Dead[0], n.Meta.Dead[1] = now, now
	})
}

// TakeOver makes n the leader of all groups after another one.
func (n *Node) TakeOver(old *Node) {
	n.Meta.Set(func() {
		clear(n.Meta.Dead)
		n.Meta.Leader = n.Name
	})
	if old.Term != nil {
		old.EndTerm()
	}
	n.Lead()
}

func (n *Node) FailOver() {
	n.EndTerm()
	n.Lead()
}

// EditStore changes the stored rows between two terms, for example to those of an earlier release.
func (n *Node) EditStore(edit func(*storage.Batch)) {
	n.EndTerm()
	batch, applied := n.Group.Store.NewBatch(), n.Group.Store.Applied()
	edit(batch)
	n.Group.Index++
	batch.SetApplied(n.Group.Index, applied.Term, applied.Fence, applied.Time)
	if err := batch.Commit(); err != nil {
		n.T.Fatal(err)
	}
	n.Lead()
}

// Replan makes the envelopes of f fail, so that its operations are planned again.
func (n *Node) Replan(f func()) {
	n.Term.Hold()
	f()
	n.Term.Reject(record.ErrRefused)
	n.Term.Release()
}

// Call sends an API call and does not wait for its answer.
func (n *Node) Call(verb, body string) { n.Send(jsapi.DefaultPrefix+"."+verb, "", body) }
