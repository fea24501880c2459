package natsclient

import (
	"cmp"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pingEvery makes an idle connection receive something well within maxSilence.
	pingEvery = 2 * time.Second
	// A socket is closed if it has received nothing for maxSilence, and then for lastChance. In the second period, a
	// process that was suspended itself can read what has arrived, or get the reply to its ping.
	maxSilence, lastChance = 6 * time.Second, 2 * time.Second
)

var errSilent = errors.New("the server has stopped responding")

// A socket closes itself when its server is frozen or unreachable, which makes nats.go reconnect. It looks for any byte, not
// for the replies to pings, because those wait behind a slow download.
type socket struct {
	net.Conn
	handshakeTimeout time.Duration

	lastRead atomic.Pointer[time.Time] // nil until the server's greeting
	cause    atomic.Pointer[error]
	closed   chan struct{}
	closing  sync.Once
}

// newSocket takes a function that reports when silence is expected. Without one, the socket is not watched.
func newSocket(conn net.Conn, handshakeTimeout time.Duration, uploading func() bool) *socket {
	s := &socket{Conn: conn, handshakeTimeout: handshakeTimeout, closed: make(chan struct{})}
	if uploading != nil {
		go s.closeWhenSilent(uploading)
	}
	return s
}

func (s *socket) closeWhenSilent(uploading func() bool) {
	for pause := maxSilence; s.staysOpenFor(pause); {
		last := s.lastRead.Load()
		if last == nil {
			continue
		}
		pause = maxSilence - time.Since(*last)
		if pause > 0 {
			continue
		}
		if s.staysOpenFor(lastChance) && !uploading() && s.lastRead.Load() == last {
			s.closeWithCause(errSilent)
		}
	}
}

// closeWithCause makes nats.go reconnect, and report the cause.
func (s *socket) closeWithCause(cause error) {
	s.cause.Store(&cause)
	_ = s.Close() // nothing else can be done with it
}

func (s *socket) closeCause() error {
	if cause := s.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

func (s *socket) staysOpenFor(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.closed:
		return false
	}
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.lastRead.Store(new(time.Now()))
	if err != nil {
		err = cmp.Or(s.closeCause(), err)
	}
	return n, err
}

// SetDeadline is called by nats.go only around a handshake.
func (s *socket) SetDeadline(deadline time.Time) error {
	if time.Until(deadline) > s.handshakeTimeout {
		deadline = time.Now().Add(s.handshakeTimeout)
	}
	return s.Conn.SetDeadline(deadline)
}

func (s *socket) Close() error {
	s.closing.Do(func() { close(s.closed) })
	return s.Conn.Close()
}
