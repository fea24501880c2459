package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/ledger"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// traffic is a publisher to the stream Q, each of whose messages must be acknowledged soon.
type traffic struct {
	*ledger.Ledger

	js      jetstream.JetStream
	stream  jetstream.Stream
	stop    func() error
	replies *replyLog // nil for a stock client
}

// load creates the stream Q and publishes to it through the given nodes.
func (g *cluster) load(replicas int, ids ...string) *traffic {
	g.t.Helper()
	l := &traffic{js: g.client(ids...), Ledger: ledger.New(ledger.Config{Subject: "q.x", Every: readyPoll, Deadline: soon})}
	l.stream = g.createQ(l.js, replicas)
	l.start(g.t, ledger.Through(l.js))
	return l
}

// rawLoad publishes to q.NAME through one node without a pause, and keeps every reply.
func (g *cluster) rawLoad(s jetstream.Stream, name, id string) *traffic {
	g.t.Helper()
	l := &traffic{js: g.client(id), stream: s, Ledger: ledger.New(ledger.Config{Subject: "q." + name, Deadline: soon})}
	l.replies = &replyLog{nc: l.js.Conn(), inbox: nats.NewInbox(), waiting: map[string]chan *nats.Msg{}}
	_, err := l.js.Conn().Subscribe(l.replies.inbox+".*", l.replies.receive)
	g.must(err)
	l.start(g.t, l.replies.send)
	return l
}

func (g *cluster) createQ(js jetstream.JetStream, replicas int) (s jetstream.Stream) {
	g.t.Helper()
	poll.For(g.t, "the stream is created", func(ctx context.Context) (err error) {
		s, err = js.CreateStream(ctx, jetstream.StreamConfig{
			Name: "Q", Subjects: []string{"q.>"}, Replicas: replicas, Duplicates: time.Hour,
		})
		return err
	})
	return s
}

func (l *traffic) start(t *testing.T, send ledger.Sender) {
	l.stop = l.Start(t.Context(), send)
	t.Cleanup(func() { _ = l.stop() }) // end reports the error
}

// awaitAcks waits until n more messages are acknowledged.
func (l *traffic) awaitAcks(t *testing.T, n int) {
	t.Helper()
	goal := l.Acked() + n
	poll.For(t, "publishes continue", func() error {
		if got := l.Acked(); got < goal {
			return fmt.Errorf("%d of %d are stored; last error: %w", got, goal, l.LastError())
		}
		return nil
	})
}

// end stops the publisher, and checks that the stream holds each message once and in order, and that no request got two replies.
func (l *traffic) end(t *testing.T) {
	t.Helper()
	noError(t, l.stop())
	l.RequireStored(t, l.stream, l.Acked())
	if l.replies != nil { // last, because a second reply is a late one
		noError(t, l.js.Conn().FlushWithContext(bounded(t)))
		l.replies.mu.Lock()
		defer l.replies.mu.Unlock()
		for _, text := range l.replies.surplus {
			t.Error("a second reply:", text)
		}
	}
}

// replyLog sends publishes and sees all their replies. A stock client ignores a second one.
type replyLog struct {
	nc    *nats.Conn
	inbox string

	mu           sync.Mutex
	sent         int
	waiting      map[string]chan *nats.Msg // by the inbox of each request without a reply
	surplus      []string
	noResponders int
}

func (r *replyLog) receive(m *nats.Msg) {
	r.mu.Lock()
	defer r.mu.Unlock()
	first, ok := r.waiting[m.Subject]
	if !ok {
		r.surplus = append(r.surplus, fmt.Sprintf("%s %v %s", m.Subject, m.Header, m.Data))
		return
	}
	if m.Header.Get("Status") == "503" {
		r.noResponders++
	}
	delete(r.waiting, m.Subject)
	first <- m
}

func (r *replyLog) send(ctx context.Context, m *nats.Msg) (uint64, error) {
	first := make(chan *nats.Msg, 1)
	r.mu.Lock()
	r.sent++
	m.Reply = fmt.Sprint(r.inbox, ".", r.sent)
	r.waiting[m.Reply] = first
	r.mu.Unlock()
	if err := r.nc.PublishMsg(m); err != nil {
		return 0, err
	}
	select {
	case reply := <-first:
		var ack struct {
			Seq   uint64
			Error json.RawMessage
		}
		if json.Unmarshal(reply.Data, &ack) != nil || ack.Error != nil || ack.Seq == 0 {
			return 0, fmt.Errorf("the reply is %v %s", reply.Header, reply.Data)
		}
		return ack.Seq, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// awaitNoResponders waits until one more publish finds no responders.
func (r *replyLog) awaitNoResponders(t *testing.T) {
	t.Helper()
	count := func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.noResponders
	}
	before := count()
	poll.For(t, "a publish finds no responders", func() bool { return count() > before })
}
