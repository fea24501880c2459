package natspool

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// tryTimeout is short, because a request whose leader dies is noticed only by its timeout. Each one doubles the next.
	tryTimeout           = 2 * time.Second
	firstPause, maxPause = 25 * time.Millisecond, 500 * time.Millisecond
	// maxReads keeps the replies in flight below what NATS buffers for a connection. A read counts for at most readTurn,
	// so that a queue without a leader does not block the others.
	maxReads, readTurn = 64, 500 * time.Millisecond
	// maxErrorBytes is more than any error reply has. Longer replies are passed on without being decoded.
	maxErrorBytes = 8 << 10
)

// Read sends a request that is harmless to repeat, until it has a final reply or the time is up.
func (s *Session) Read(ctx context.Context, verb jsapi.Verb, queue string, request any) ([]byte, error) {
	m, err := s.newRequest(verb, queue, request)
	if err != nil {
		return nil, err
	}
	return s.repeat(ctx, func(timeout time.Duration) ([]byte, error) {
		select {
		case s.reads <- struct{}{}:
		case <-time.After(timeout):
			return nil, errNoReply
		}
		endTurn := sync.OnceFunc(func() { <-s.reads })
		defer endTurn()
		timer := time.AfterFunc(readTurn, endTurn)
		defer timer.Stop()
		return s.try(ctx, m, timeout)
	})
}

// Poll sends a JOB.INFO request that has a wait, once. After a temporary error, continue with Read.
func (s *Session) Poll(ctx context.Context, queue string, request any, wait time.Duration) ([]byte, error) {
	m, err := s.newRequest(jsapi.VerbJobInfo, queue, request)
	if err != nil {
		return nil, err
	}
	data, err := s.try(ctx, m, wait+tryTimeout)
	if IsTemporary(err) {
		transport.Sleep(ctx, min(wait, maxPause)) // the server may have too many waits
	}
	return data, err
}

// Change sends a request that changes a job. It takes effect once, however often it has to be repeated. sender is the value
// of jsapi.HdrJobSender, or empty.
func (s *Session) Change(verb jsapi.Verb, queue, sender string, request, reply any) error {
	m, err := s.newRequest(verb, queue, request)
	if err != nil {
		return err
	}
	m.Header = nats.Header{"X-Holdfast-Request-Id": {rand.Text()}}
	if sender != "" {
		m.Header.Set(jsapi.HdrJobSender, sender)
	}
	inDoubt := false
	data, err := s.repeat(s.ctx, func(timeout time.Duration) ([]byte, error) {
		data, err := s.try(s.ctx, m, timeout)
		inDoubt = inDoubt || leavesDoubt(err)
		return data, err
	})
	if err == nil {
		inDoubt = true
		err = jobclient.DecodeReply(data, reply)
	}
	if err != nil && inDoubt && !jobclient.IsClosed(err) { // an answer that had taken effect would be recognized
		return unconfirmed(err)
	}
	return err
}

func (s *Session) newDeadline() time.Time { return time.Now().Add(s.config.Connection.Timeout) }

func (s *Session) newRequest(verb jsapi.Verb, queue string, request any) (*nats.Msg, error) {
	data, err := json.Marshal(request)
	return &nats.Msg{Subject: s.conn.API + verb.String() + "." + queue, Data: data}, err
}

func (s *Session) repeat(ctx context.Context, try func(time.Duration) ([]byte, error)) ([]byte, error) {
	timeout, deadline := tryTimeout, s.newDeadline()
	for delay := firstPause; ; delay = min(2*delay, maxPause) {
		began := time.Now()
		data, err := try(min(timeout, max(deadline.Sub(began), maxPause)))
		if time.Since(began) >= timeout {
			timeout *= 2
		}
		if !IsTemporary(err) || time.Until(deadline) < delay || !transport.Sleep(ctx, delay) {
			return data, err
		}
		if s.ctx.Err() != nil {
			return nil, context.Cause(s.ctx) //nolint:contextcheck // why the session has ended
		}
	}
}

// try sends a request once. It returns the error in a reply as a *jsapi.Error.
func (s *Session) try(ctx context.Context, m *nats.Msg, timeout time.Duration) ([]byte, error) {
	if s.ctx.Err() != nil {
		return nil, context.Cause(s.ctx) //nolint:contextcheck // why the session has ended
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var flight *transport.Flight
	if m.Header != nil { // a change may be large
		flight = s.conn.Admit(ctx, len(m.Data))
	}
	reply, err := s.conn.Request(ctx, m, timeout, flight)
	if err != nil {
		return nil, s.explain(err, m.Subject)
	}
	return reply.Data, errorInReply(reply.Data)
}

func errorInReply(data []byte) error {
	var reply jsapi.Response
	mayBeError := len(data) <= maxErrorBytes && bytes.Contains(data, []byte(`"error"`))
	if mayBeError && json.Unmarshal(data, &reply) == nil && reply.Error != nil {
		return reply.Error
	}
	return nil
}
