package holdfast

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

// fakeServer is a scripted transport for tests in virtual time. By default it confirms everything.
type fakeServer struct {
	t *testing.T

	mu      sync.Mutex
	status  nats.Status
	lastErr error
	// intercept, if it returns a message or an error, replaces the default answer to a request.
	intercept func(m *nats.Msg) (*nats.Msg, error)
	// answers has the answers to the replies with these bodies.
	answers  map[string]string
	latency  time.Duration
	requests []*nats.Msg
	replies  []string // "<sequence> <body>"
	pulls    []*nats.Msg
	receive  nats.MsgHandler
	lastSeq  int
}

// withFake runs a test in virtual time.
func withFake(t *testing.T, test func(*testing.T, *fakeServer, *Client)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{t: t, status: nats.CONNECTED, answers: map[string]string{}}
		test(t, s, connect(s, []ClientOption{WithLogger(slog.New(slog.DiscardHandler))}))
		pass(time.Minute) // for senders whose callers have left
	})
}

// pass lets virtual time pass.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (s *fakeServer) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func locked[T any](s *fakeServer, value *T) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *value
}

func (s *fakeServer) Status() nats.Status            { return locked(s, &s.status) }
func (s *fakeServer) LastError() error               { return locked(s, &s.lastErr) }
func (*fakeServer) FlushTimeout(time.Duration) error { return nil }
func (*fakeServer) Stats() nats.Statistics           { return nats.Statistics{} }
func (*fakeServer) MaxPayload() int64                { return 1 << 20 }
func (*fakeServer) NewInbox() string                 { return "_INBOX.jobs" }
func (*fakeServer) NewRespInbox() string             { return "_INBOX.answers.1" }

func (s *fakeServer) listen(_ string, receive nats.MsgHandler) (func(), error) {
	s.set(func() { s.receive = receive })
	return func() {}, nil
}

func (s *fakeServer) PublishRequest(subject, reply string, data []byte) error {
	s.set(func() { s.pulls = append(s.pulls, &nats.Msg{Subject: subject, Reply: reply, Data: data}) })
	return nil
}

// RequestMsgWithContext never answers if the scripted error is nats.ErrTimeout.
func (s *fakeServer) RequestMsgWithContext(ctx context.Context, m *nats.Msg) (answer *nats.Msg, err error) {
	s.set(func() {
		if s.requests = append(s.requests, m); s.intercept != nil {
			answer, err = s.intercept(m)
		}
		if answer == nil && err == nil {
			answer = s.confirm(m)
		}
	})
	latency := locked(s, &s.latency)
	if err == nats.ErrTimeout { //nolint:errorlint // scripted
		latency = time.Hour
	}
	if !sleep(ctx, latency) {
		return nil, ctx.Err()
	}
	return answer, err
}

func text(data string) *nats.Msg { return &nats.Msg{Data: []byte(data)} }

// entries returns the fields of each entry of a coalesced message.
func entries(m *nats.Msg, fields int) [][][]byte {
	count, _ := strconv.Atoi(m.Header.Get(hdrJobs))
	return slices.Collect(slices.Chunk(splitFields(m.Data, count*fields), fields))
}

func (s *fakeServer) confirm(m *nats.Msg) *nats.Msg {
	switch {
	case strings.HasPrefix(m.Subject, "$JS.API."):
		return text(`{"subjects":["q.>"],"history":true,"consumer":"workers","ack_wait":30000000000}`)
	case m.Subject == "$JS.ACK.Q.workers.many":
		answer := &nats.Msg{Header: m.Header}
		for _, reply := range entries(m, 3) {
			s.replies = append(s.replies, strings.Split(string(reply[0]), ".")[5]+" "+string(reply[2]))
			answer.Data = appendField(answer.Data, s.answers[string(reply[2])])
		}
		return answer
	}
	var seqs []int
	for range entries(m, 2) {
		s.lastSeq++
		seqs = append(seqs, s.lastSeq)
	}
	data, _ := json.Marshal(map[string]any{"seqs": seqs})
	return text(string(data))
}

// enqueues returns the payloads of each enqueue so far.
func (s *fakeServer) enqueues() (messages []string) {
	for _, m := range locked(s, &s.requests) {
		if strings.HasPrefix(m.Subject, "q.") {
			var payloads []string
			for _, job := range entries(m, 2) {
				payloads = append(payloads, string(job[1]))
			}
			messages = append(messages, strings.Join(payloads, ","))
		}
	}
	return messages
}

// deliver sends jobs of a task, whose payloads are their sequences, to the oldest pull.
func (s *fakeServer) deliver(task string, seqs ...int) {
	m := &nats.Msg{Subject: locked(s, &s.pulls)[0].Reply, Header: nats.Header{hdrJobs: {strconv.Itoa(len(seqs))}}}
	for _, seq := range seqs {
		for _, field := range []string{"q." + task, fmt.Sprintf("$JS.ACK.Q.workers.1.%d.%[1]d.0.0", seq), "", strconv.Itoa(seq)} {
			m.Data = appendField(m.Data, field)
		}
	}
	locked(s, &s.receive)(m)
	synctest.Wait()
}

// wantReplies checks the beginnings of the replies since its last call, without renewals.
func (s *fakeServer) wantReplies(want ...string) {
	s.t.Helper()
	synctest.Wait()
	var got []string
	s.set(func() { got, s.replies = s.replies, nil })
	got = slices.DeleteFunc(got, func(reply string) bool { return strings.HasSuffix(reply, "+WPI") })
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		s.t.Fatalf("replies: %q, want %q", got, want)
	}
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
