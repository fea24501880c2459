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

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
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

	maxPayload int64
	stats      nats.Statistics
	// rate, unless it is 0, limits uploads in bytes per second. uploaded is when all that was written has arrived.
	rate, written int
	roundTrip     time.Duration
	uploaded      time.Time
	// thawed, unless it is nil, holds back all answers and pongs until it is closed.
	thawed chan struct{}
	log    strings.Builder
}

// withFake runs a test in virtual time.
func withFake(t *testing.T, test func(*testing.T, *fakeServer, *Client)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{t: t, status: nats.CONNECTED, answers: map[string]string{}, maxPayload: 1 << 20}
		test(t, s, newClientOn(s, []ClientOption{WithLogger(slog.New(slog.NewTextHandler(s, nil)))}))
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

func (s *fakeServer) Status() nats.Status       { return locked(s, &s.status) }
func (s *fakeServer) LastError() error          { return locked(s, &s.lastErr) }
func (s *fakeServer) Stats() nats.Statistics    { return locked(s, &s.stats) }
func (s *fakeServer) MaxPayload() int64         { return locked(s, &s.maxPayload) }
func (*fakeServer) SilenceLimit() time.Duration { return transport.AnswerTimeout }
func (*fakeServer) NewInbox() string            { return "_INBOX.jobs" }
func (*fakeServer) NewRespInbox() string        { return "_INBOX.answers.1" }

// Write takes the client's log.
func (s *fakeServer) Write(line []byte) (int, error) {
	s.set(func() { s.log.Write(line) })
	return len(line), nil
}

// logged returns how often the log has a text.
func (s *fakeServer) logged(text string) (count int) {
	synctest.Wait()
	s.set(func() { count = strings.Count(s.log.String(), text) })
	return count
}

// upload returns when bytes that are written now have arrived, or their connection has ended.
func (s *fakeServer) upload(bytes int) error {
	var arrival time.Time
	s.set(func() {
		s.written += bytes
		if s.rate > 0 {
			s.uploaded = laterOf(s.uploaded, time.Now()).Add(time.Duration(bytes) * time.Second / time.Duration(s.rate))
			arrival = s.uploaded.Add(s.roundTrip)
		}
	})
	before := s.Stats().Reconnects
	if !arrival.IsZero() {
		<-time.After(time.Until(arrival))
	}
	if thawed := locked(s, &s.thawed); thawed != nil {
		<-thawed
	}
	if s.Stats().Reconnects != before {
		return nats.ErrConnectionClosed
	}
	return nil
}

func (s *fakeServer) FlushTimeout(time.Duration) error { return s.upload(len("PING\r\n")) }

func (s *fakeServer) freeze() { s.set(func() { s.thawed = make(chan struct{}) }) }

func (s *fakeServer) thaw() {
	s.set(func() {
		if s.thawed != nil {
			close(s.thawed)
			s.thawed = nil
		}
	})
}

func (s *fakeServer) Reconnect() bool {
	s.set(func() { s.stats.Reconnects++ })
	s.thaw()
	return true
}

// endLastPull sends a status to the newest pull.
func (s *fakeServer) endLastPull(code, description string) {
	pulls := locked(s, &s.pulls)
	header := nats.Header{"Status": {code}, "Description": {description}}
	locked(s, &s.receive)(&nats.Msg{Subject: pulls[len(pulls)-1].Reply, Header: header})
	synctest.Wait()
}

func sequences(count int) (seqs []int) {
	for i := range count {
		seqs = append(seqs, i+1)
	}
	return seqs
}

func (s *fakeServer) Listen(_ string, receive nats.MsgHandler) (func(time.Duration), error) {
	s.set(func() { s.receive = receive })
	return func(time.Duration) {}, nil
}

func (s *fakeServer) PublishRequest(subject, reply string, data []byte) error {
	s.set(func() { s.pulls = append(s.pulls, &nats.Msg{Subject: subject, Reply: reply, Data: data}) })
	return nil
}

// RequestMsgWithContext never answers if the scripted error is nats.ErrTimeout.
func (s *fakeServer) RequestMsgWithContext(ctx context.Context, m *nats.Msg) (answer *nats.Msg, err error) {
	if err := s.upload(m.Size()); err != nil {
		return nil, err
	}
	s.set(func() {
		m.Data = slices.Clone(m.Data) // as a connection does
		s.requests = append(s.requests, m)
		if s.intercept != nil {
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
	if !transport.Sleep(ctx, latency) {
		return nil, ctx.Err()
	}
	return answer, err
}

func text(data string) *nats.Msg { return &nats.Msg{Data: []byte(data)} }

// entries returns the fields of each entry of a coalesced message.
func entries(m *nats.Msg, fields int) [][][]byte {
	count, _ := strconv.Atoi(m.Header.Get(wire.HeaderJobs))
	return slices.Collect(slices.Chunk(wire.SplitFields(m.Data, count*fields), fields))
}

func (s *fakeServer) confirm(m *nats.Msg) *nats.Msg {
	switch {
	case strings.Contains(m.Subject, ".API."):
		return text(`{"subjects":["q.>"],"history":true,"consumer":"workers","ack_wait":30000000000}`)
	case m.Subject == "$JS.ACK.Q.workers.many":
		answer := &nats.Msg{Header: m.Header}
		for _, reply := range entries(m, 3) {
			line := strings.Split(string(reply[0]), ".")[5] + " " + string(reply[2])
			if strings.Contains(string(reply[1]), "X-Holdfast-Unstarted: true") {
				line += " (unstarted)"
			}
			s.replies = append(s.replies, line)
			answer.Data = wire.AppendField(answer.Data, s.answers[string(reply[2])])
		}
		return answer
	}
	var seqs []int
	for range entries(m, 2) {
		s.lastSeq++
		seqs = append(seqs, s.lastSeq)
	}
	data, _ := json.Marshal(map[string]any{"stream": "Q", "seqs": seqs})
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
func (s *fakeServer) deliver(task string, seqs ...int) { s.deliverWith("", task, seqs...) }

func (s *fakeServer) deliverWith(headers, task string, seqs ...int) {
	m := &nats.Msg{Subject: locked(s, &s.pulls)[0].Reply, Header: nats.Header{wire.HeaderJobs: {strconv.Itoa(len(seqs))}}}
	for _, seq := range seqs {
		for _, field := range []string{"q." + task, fmt.Sprintf("$JS.ACK.Q.workers.1.%d.%[1]d.0.0", seq), headers, strconv.Itoa(seq)} {
			m.Data = wire.AppendField(m.Data, field)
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
