package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// newStream creates a stream on the subjects below its name.
func newStream(t *testing.T, js jetstream.JetStream, cfg jetstream.StreamConfig) (s jetstream.Stream) {
	t.Helper()
	cfg.Subjects = []string{cfg.Name + ".>"}
	poll.For(t, "the stream is created", func() bool {
		var err error
		s, err = js.CreateStream(bounded(t), cfg)
		return err == nil
	})
	return s
}

func newConsumer(t *testing.T, s jetstream.Stream, cfg jetstream.ConsumerConfig) jetstream.Consumer {
	t.Helper()
	c, err := s.CreateConsumer(bounded(t), cfg)
	noError(t, err)
	return c
}

func mustPublish(t *testing.T, js jetstream.JetStream, m *nats.Msg) {
	t.Helper()
	_, err := js.PublishMsg(bounded(t), m)
	noError(t, err)
}

func nextMsg(t *testing.T, sub *nats.Subscription) *nats.Msg {
	t.Helper()
	m, err := sub.NextMsgWithContext(bounded(t))
	noError(t, err)
	return m
}

// pausable dials connections that stop reading while it is locked.
type pausable struct{ sync.RWMutex }

func (p *pausable) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	return pausedConn{conn, p}, err
}

type pausedConn struct {
	net.Conn

	gate *pausable
}

func (c pausedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.gate.RLock()
	defer c.gate.RUnlock()
	return n, err
}

// On each node a worker asks for more than max_pending and does not read. Without acks, a message that was sent into
// a connection that the server then closed would be gone.
func TestSlowReceiverPausesOnlyItself(t *testing.T) {
	t.Parallel()
	const messages = 32
	sizes := []int{1}
	if fullSize {
		sizes = append(sizes, 3)
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			t.Parallel()
			c := startWithFile(t, size, "max_pending: 16MB\nwrite_deadline: \"5m\"")
			js := testcluster.Connect(t, c.Nodes[0].URL())
			s := newStream(t, js, jetstream.StreamConfig{Name: "S"})
			for range messages {
				mustPublish(t, js, &nats.Msg{Subject: "S.a", Data: make([]byte, 1_000_000)})
			}
			var gate pausable
			slow := make([]*nats.Subscription, min(size, 2)) // of two nodes, one is not the leader
			conns := make([]*nats.Conn, len(slow))
			for i := range slow {
				newConsumer(t, s, jetstream.ConsumerConfig{Durable: fmt.Sprint("slow", i), AckPolicy: jetstream.AckNonePolicy})
				conns[i] = testcluster.Connect(t, c.Nodes[i].URL(), nats.SetCustomDialer(&gate), nats.NoReconnect()).Conn()
				var err error
				slow[i], err = conns[i].SubscribeSync(nats.NewInbox())
				noError(t, err)
			}
			gate.Lock()
			read := sync.OnceFunc(gate.Unlock)
			defer read()
			for i, nc := range conns {
				noError(t, nc.PublishRequest(fmt.Sprint("$JS.API.CONSUMER.MSG.NEXT.S.slow", i), slow[i].Subject,
					fmt.Append(nil, messages)))
			}

			batch, err := newConsumer(t, s, jetstream.ConsumerConfig{Durable: "fast", MaxDeliver: 1}).
				Fetch(messages, jetstream.FetchMaxWait(time.Minute))
			noError(t, err)
			got := 0
			for range batch.Messages() {
				got++
			}
			if got != messages {
				t.Errorf("the fast worker got %d of %d messages: %v", got, messages, batch.Error())
			}
			mustPublish(t, js, &nats.Msg{Subject: "S.a"})

			read()
			for _, sub := range slow {
				for want := range uint64(messages) {
					if meta, err := nextMsg(t, sub).Metadata(); err != nil || meta.Sequence.Stream != want+1 {
						t.Fatalf("got %+v, want sequence %d: %v", meta, want+1, err)
					}
				}
			}
		})
	}
}

func TestLargeRepliesWaitForASlowClient(t *testing.T) {
	t.Parallel()
	const gets = 24 // twice max_pending
	url := startWithFile(t, 1, "max_pending: 16MB\nwrite_deadline: \"5m\"").Nodes[0].URL()
	js := testcluster.Connect(t, url)
	s := newStream(t, js, jetstream.StreamConfig{Name: "S"})
	mustPublish(t, js, &nats.Msg{Subject: "S.a", Data: make([]byte, 1_000_000)})
	var gate pausable
	nc := testcluster.Connect(t, url, nats.SetCustomDialer(&gate), nats.NoReconnect()).Conn()
	replies, err := nc.SubscribeSync(nats.NewInbox())
	noError(t, err)
	requests, err := js.Conn().SubscribeSync("$JS.API.STREAM.MSG.GET.S")
	noError(t, err)
	noError(t, js.Conn().Flush())
	gate.Lock()
	read := sync.OnceFunc(gate.Unlock)
	defer read()
	for range gets {
		noError(t, nc.PublishRequest(requests.Subject, replies.Subject, []byte(`{"seq":1}`)))
	}
	for range gets {
		nextMsg(t, requests)
	}
	_, err = s.GetMsg(bounded(t), 1) // behind those requests, and answered although they wait
	noError(t, err)
	read()
	for range gets {
		if m := nextMsg(t, replies); len(m.Data) < 1_000_000 {
			t.Fatalf("got %s", m.Data)
		}
	}
}

func TestQueueGroupsReceiveWhatIsSent(t *testing.T) {
	t.Parallel()
	js := testcluster.Connect(t, startWithFile(t, 1, "").Nodes[0].URL())
	nc := js.Conn()
	newConsumer(t, newStream(t, js, jetstream.StreamConfig{Name: "S"}), jetstream.ConsumerConfig{Durable: "C"})
	advisories, err := nc.QueueSubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>", "dead-letters")
	noError(t, err)
	// request does not wait for the server to confirm the subscriptions.
	request := func(subject, body, want string) *nats.Msg {
		inbox := nats.NewInbox()
		sub, err := nc.QueueSubscribeSync(inbox, "q")
		noError(t, err)
		noError(t, nc.PublishRequest(subject, inbox, []byte(body)))
		m := nextMsg(t, sub)
		if got := string(m.Data) + m.Header.Get("Status"); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", subject, got, want)
		}
		return m
	}
	request("S.a", "job", `"seq":1`)
	request("$JS.API.STREAM.INFO.S", "", `"messages":1`)
	m := request("$JS.API.CONSUMER.MSG.NEXT.S.C", "1", "job")
	request("$JS.API.CONSUMER.MSG.NEXT.S.C", `{"batch":1,"no_wait":true}`, "404")
	request(m.Reply, "+TERM", "")
	nextMsg(t, advisories)
}

func TestAcknowledgedMessagesAreDeliveredAndRead(t *testing.T) {
	t.Parallel()
	const maxPayload = 2048
	js := testcluster.Connect(t, startWithFile(t, 1, "max_payload: 2048\nmax_control_line: 131072").Nodes[0].URL())
	traces, err := js.Conn().SubscribeSync("trace")
	noError(t, err)
	_, err = js.Conn().SubscribeSync(strings.Repeat("x", 100_000)) // longer than the link's read buffer
	noError(t, err)
	s := newStream(t, js, jetstream.StreamConfig{Name: "S"})
	whole := newConsumer(t, s, jetstream.ConsumerConfig{Durable: "whole"})
	headers := newConsumer(t, s, jetstream.ConsumerConfig{Durable: "headers", HeadersOnly: true})
	filled := func(key, value string) *nats.Msg {
		size := len("NATS/1.0\r\n: \r\n\r\n") + len(key) + len(value)
		return &nats.Msg{Subject: "S.a", Header: nats.Header{key: {value}}, Data: make([]byte, maxPayload-size)}
	}
	for i, m := range []*nats.Msg{
		{Subject: "S.\x1b\x00\x7f\f\v"},
		{Subject: "S." + strings.Repeat("y", 65_000)},
		{Subject: "S.a", Data: bytes.Repeat([]byte{0xff}, maxPayload)},
		filled("Long", strings.Repeat("h", maxPayload-20)), // headers_only adds a header
		filled("Nats-Trace-Dest", "trace"),                 // is stored with a longer value
	} {
		mustPublish(t, js, m)
		got, err := whole.Next()
		noError(t, err)
		stored, err := s.GetMsg(bounded(t), uint64(i+1))
		noError(t, err)
		if got.Subject() != m.Subject || !bytes.Equal(got.Data(), m.Data) || !bytes.Equal(stored.Data, m.Data) {
			t.Errorf("message %d came back changed", i+1)
		}
		got, err = headers.Next()
		noError(t, err)
		if size := got.Headers().Get("Nats-Msg-Size"); size != fmt.Sprint(len(m.Data)) {
			t.Errorf("message %d: Nats-Msg-Size %s, want %d", i+1, size, len(m.Data))
		}
		if m.Header.Get("Nats-Trace-Dest") != "" {
			nextMsg(t, traces)
			if dest := got.Headers().Get("Nats-Trace-Dest"); dest != "trace disabled" {
				t.Errorf("the delivery is traced to %q", dest)
			}
		}
	}
}

// With an uplink, replies are bound by max_payload.
func TestRepliesFollowTheLimitInForce(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	uplink, err := freeport.New(t).Address()
	noError(t, err)
	startJetStream(t, fmt.Sprintf("leafnodes { listen: %q }", uplink))
	c := startWithFile(t, 1, fmt.Sprintf("max_payload: 2048\nleafnodes { remotes: [{ url: \"nats://%s\" }] }", uplink))
	js := testcluster.Connect(t, c.Nodes[0].URL())
	const items = 12
	s := newStream(t, js, jetstream.StreamConfig{Name: "S"})
	for i := range items {
		name := fmt.Sprint(strings.Repeat("n", 200), i)
		mustPublish(t, js, &nats.Msg{Subject: "S." + name})
		newConsumer(t, s, jetstream.ConsumerConfig{Durable: name})
		if i > 0 {
			newStream(t, js, jetstream.StreamConfig{Name: name})
		}
	}
	for verb, filter := range map[string]string{
		"STREAM.NAMES": "", "STREAM.LIST": "", "CONSUMER.NAMES.S": "", "CONSUMER.LIST.S": "",
		"STREAM.INFO.S": `,"subjects_filter":">"`,
	} {
		seen := make(map[string]bool)
		for offset, total := 0, 1; offset < total; { // as the nats command pages
			m, err := js.Conn().RequestWithContext(ctx, "$JS.API."+verb,
				fmt.Appendf(nil, `{"offset":%d%s}`, offset, filter))
			noError(t, err)
			var page struct {
				Total, Limit       int
				Streams, Consumers []json.RawMessage
				State              struct{ Subjects map[string]int }
			}
			noError(t, json.Unmarshal(m.Data, &page))
			for _, item := range append(page.Streams, page.Consumers...) {
				seen[string(item)] = true
			}
			for subject := range page.State.Subjects {
				seen[subject] = true
			}
			offset, total = offset+page.Limit, page.Total
		}
		if len(seen) != items {
			t.Errorf("%s shows %d items, want %d", verb, len(seen), items)
		}
	}
	mustPublish(t, js, &nats.Msg{Subject: "S.a", Data: make([]byte, 2048)})
	var apiErr *jetstream.APIError
	if _, err := s.GetMsg(ctx, items+1); !errors.As(err, &apiErr) ||
		!strings.Contains(apiErr.Description, "max_payload is 2048") {
		t.Errorf("a reply above the limit: %v", err)
	}
}

func TestPullThroughAnImportEndsWithItsWorker(t *testing.T) {
	t.Parallel()
	url := startWithFile(t, 1, `accounts {
		A { jetstream: on, users: [{user: a, password: a}], exports: [{service: "$JS.API.>", response_type: stream}] }
		B { users: [{user: b, password: b}], imports: [{service: {account: A, subject: "$JS.API.>"}}] }
	}`).Nodes[0].URL()
	js := testcluster.Connect(t, url, nats.UserInfo("a", "a"))
	cons := newConsumer(t, newStream(t, js, jetstream.StreamConfig{Name: "S"}),
		jetstream.ConsumerConfig{Durable: "C", MaxDeliver: 1})
	waiting := func(n int) func() bool {
		return func() bool {
			info, err := cons.Info(bounded(t))
			return err == nil && info.NumWaiting == n
		}
	}
	worker := testcluster.Connect(t, url, nats.UserInfo("b", "b")).Conn()
	sub, err := worker.SubscribeSync(nats.NewInbox())
	noError(t, err)
	noError(t, worker.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.C", sub.Subject, []byte("10")))
	poll.For(t, "the pull waits", waiting(1))
	mustPublish(t, js, &nats.Msg{Subject: "S.a"})
	nextMsg(t, sub)
	worker.Close()
	poll.For(t, "the pull is dropped", waiting(0))
	mustPublish(t, js, &nats.Msg{Subject: "S.a"})
	_, err = cons.Next()
	noError(t, err)
}
