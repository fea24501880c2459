package transport

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// StableAfter is how long a connection must last for the pause between reconnects to start from its minimum again.
const StableAfter = time.Second

// An ownedConn is the link of [Dial]: a series of sessions. It does not use the reconnects of nats.go, which hide
// the cause of a rejection, block all calls while they dial, and stop permanently at an error that nats.go does not know.
type ownedConn struct {
	dialer   *dialer
	requests openRequests
	closed   chan struct{}
	state    atomic.Pointer[connState]

	mu        sync.Mutex // held while state changes
	listeners map[string]*listener
}

type connState struct {
	status nats.Status
	// session is the latest session, which may have ended. It is nil before the first; Conn.CheckReady then fails all sends.
	session  *session
	sessions uint64
	cause    error // of the status RECONNECTING
}

// A listener is a subscription that is renewed in each new session.
type listener struct {
	receive     nats.MsgHandler
	unsubscribe func(time.Duration) // nil if the session had ended
}

// keepConnected replaces each session that ends, until the client is closed. s is the current session, or nil.
func (c *ownedConn) keepConnected(s *session) {
	for try := 0; ; try++ {
		if s != nil {
			since := time.Now()
			select {
			case <-s.ended:
			case <-s.lameDuck:
				s = c.replaceSession(s)
				continue
			case <-c.closed:
				return
			}
			c.setDisconnected(s.endCause())
			c.dialer.useAnnouncedServers(s)
			c.report(Event{Kind: Disconnected, Err: s.endCause()})
			if time.Since(since) > StableAfter {
				try = 0
			}
		}
		select {
		case <-time.After(2 * Backoff(try)):
			s = c.connect()
		case <-c.closed:
			return
		}
	}
}

// connect returns a new session with all subscriptions, or nil.
func (c *ownedConn) connect() *session {
	s, err := c.dialer.dial(nil)
	if err != nil {
		c.setDisconnected(err)
		c.report(Event{Kind: DialFailed, Err: err})
		return nil
	}
	c.setConnected(s)
	return s
}

func (c *ownedConn) report(event Event) {
	if c.Status() != nats.CLOSED {
		c.dialer.OnEvent(event)
	}
}

// replaceSession moves away from a server in lame duck mode, which is cut off from its cluster or about to stop. It keeps
// the old session if no server accepts a new one.
func (c *ownedConn) replaceSession(old *session) *session {
	c.dialer.useWithdrawnServers(old)
	s, err := c.dialer.dial(old.server)
	if err != nil {
		return old
	}
	old.drop(errors.New("the server is cut off from its cluster, or about to stop"))
	select {
	case <-old.ended:
	case <-c.closed:
	}
	c.setDisconnected(old.endCause())
	c.report(Event{Kind: Replaced, Server: s.server.Host, Err: old.endCause()})
	c.setConnected(s)
	return s
}

// setConnected renews the subscriptions in a new session, and makes it current. It closes the session if the client
// is closed.
func (c *ownedConn) setConnected(s *session) {
	isOpen := c.updateState(func(state *connState) {
		for subject, l := range c.listeners {
			l.unsubscribe, _ = subscribe(s.Conn, subject, l.receive) // fails only if the session has ended
		}
		*state = connState{status: nats.CONNECTED, session: s, sessions: state.sessions + 1}
	})
	if !isOpen {
		s.Close()
	}
	c.report(Event{Kind: Connected, Server: s.server.Host})
}

func (c *ownedConn) setDisconnected(cause error) {
	c.updateState(func(state *connState) { state.status, state.cause = nats.RECONNECTING, cause })
}

// updateState changes the state, unless the connection is closed. It reports whether it did.
func (c *ownedConn) updateState(change func(*connState)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := *c.state.Load()
	if state.status == nats.CLOSED {
		return false
	}
	change(&state)
	c.state.Store(&state)
	return true
}

func (c *ownedConn) close() {
	if !c.updateState(func(state *connState) { state.status, state.cause = nats.CLOSED, nil }) {
		return
	}
	close(c.closed)
	if s := c.session(); s != nil {
		blocked := time.AfterFunc(time.Second, func() { s.drop(nats.ErrConnectionClosed) })
		defer blocked.Stop()
		s.Close()
	}
}

func (c *ownedConn) session() *session { return c.state.Load().session }

func (c *ownedConn) Listen(subject string, receive nats.MsgHandler) (func(time.Duration), error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	unsubscribe, err := subscribe(c.session().Conn, subject, receive)
	if err != nil && !c.session().IsClosed() {
		return nil, err
	}
	l := &listener{receive, unsubscribe}
	c.listeners[subject] = l
	return func(limit time.Duration) {
		c.mu.Lock()
		delete(c.listeners, subject)
		c.mu.Unlock()
		if l.unsubscribe != nil {
			l.unsubscribe(limit)
		}
	}, nil
}

func (c *ownedConn) SilenceLimit() time.Duration { return c.dialer.Silence }

func (c *ownedConn) Reconnect() bool {
	s := c.session()
	s.drop(errors.New("the server has stopped responding"))
	select {
	case <-s.ended:
	case <-c.closed:
	}
	return true
}

func (c *ownedConn) RequestMsgWithContext(ctx context.Context, m *nats.Msg) (*nats.Msg, error) {
	return c.session().RequestMsgWithContext(ctx, m)
}

func (c *ownedConn) PublishRequest(subject, reply string, data []byte) error {
	return c.session().PublishRequest(subject, reply, data)
}

func (c *ownedConn) FlushTimeout(timeout time.Duration) error {
	return c.session().FlushTimeout(timeout)
}

func (c *ownedConn) NewInbox() string { return c.session().NewInbox() }

func (c *ownedConn) NewRespInbox() string { return c.session().NewRespInbox() }

func (c *ownedConn) Status() nats.Status { return c.state.Load().status }

func (c *ownedConn) Stats() nats.Statistics {
	state := c.state.Load()
	if state.session == nil {
		return nats.Statistics{}
	}
	return nats.Statistics{Reconnects: state.sessions, InBytes: state.session.socket.received.Load()}
}

func (c *ownedConn) LastError() error {
	state := c.state.Load()
	if state.status != nats.CONNECTED {
		return state.cause
	}
	return state.session.LastError()
}

func (c *ownedConn) MaxPayload() int64 {
	if s := c.session(); s != nil {
		return s.MaxPayload()
	}
	return 0
}
