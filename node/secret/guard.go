package secret

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// maxPending bounds the inbound handshakes of one port. It is half of the Raft port's connection limit.
	maxPending = 128
	// mismatchAge is how long Mismatch reports a failed dial. Nodes redial more often than this.
	mismatchAge = 15 * time.Second

	// The first bytes of TLS records. No plaintext Raft or gossip stream starts with them.
	alertRecord     = 0x15
	handshakeRecord = 0x16
	// noSecretAlert is the fatal TLS alert insufficient_security. A listener sends it when only one side has a
	// secret, so that the dialer can name the cause too.
	noSecretAlert = "\x15\x03\x03\x00\x02\x02\x47"
)

// A RejectedError is a failed handshake that a Guard has already recorded.
type RejectedError struct {
	Reason Reason
}

// Error names the cause and the remedy.
func (e *RejectedError) Error() string {
	cause, remedy := e.Reason.causeAndRemedy()
	return cause + ": " + remedy
}

// A Guard authenticates the TCP connections of one plane, in both directions. Without a keyring it leaves them
// unencrypted and only detects peers that have a secret. It is safe for concurrent use.
type Guard struct {
	plane      Plane
	keyring    *Keyring
	rejections *Rejections
	mismatch   atomic.Pointer[mismatch]

	mu      sync.Mutex
	pending []pendingConn               // inbound handshakes, oldest first
	open    map[*conn]*x509.Certificate // authenticated connections and their peers
}

type pendingConn struct {
	raw  net.Conn
	host string
}

type mismatch struct {
	text string
	at   time.Time
}

// NewGuard returns the guard of a plane. keyring is nil on a node without a secret.
func NewGuard(p Plane, keyring *Keyring, rejections *Rejections) *Guard {
	return &Guard{plane: p, keyring: keyring, rejections: rejections, open: make(map[*conn]*x509.Certificate)}
}

// Secure runs the handshake on a new connection, whose deadline the caller has set. After an error the caller
// closes raw.
func (g *Guard) Secure(raw net.Conn, dialer bool) (net.Conn, error) {
	c := &conn{Conn: raw, raw: raw, guard: g, dialer: dialer}
	if g.keyring == nil {
		return c, nil
	}
	secured, err := c.handshake()
	if err != nil {
		return nil, c.recordFailure(err)
	}
	c.Conn = secured
	peer := secured.ConnectionState().PeerCertificates[0]
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.keyring.Trusts(g.plane, peer) { // removed during the handshake, so CloseUntrusted may have missed it
		return nil, c.rejectPeer(WrongSecret, ErrWrongSecret)
	}
	g.open[c] = peer
	return c, nil
}

// CloseUntrusted closes the connections whose peers proved a secret that has left the keyring.
func (g *Guard) CloseUntrusted() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c, peer := range g.open {
		if !g.keyring.Trusts(g.plane, peer) {
			_ = c.raw.Close() // its owner sees the next read fail
			delete(g.open, c)
		}
	}
}

// Mismatch describes a recent dial that failed because the secrets differ, or returns "".
func (g *Guard) Mismatch() string {
	if m := g.mismatch.Load(); m != nil && time.Since(m.at) < mismatchAge {
		return m.text
	}
	return ""
}

// beginHandshake registers an inbound handshake. At the limit it closes the oldest handshake of the host that has the
// most, so stalled connections neither block new ones nor displace those of other hosts.
func (g *Guard) beginHandshake(raw net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pending = append(g.pending, pendingConn{raw, hostOf(raw.RemoteAddr().String())})
	if len(g.pending) <= maxPending {
		return
	}
	counts, most := make(map[string]int), 0
	for _, p := range g.pending {
		counts[p.host]++
		most = max(most, counts[p.host])
	}
	i := slices.IndexFunc(g.pending, func(p pendingConn) bool { return counts[p.host] == most })
	_ = g.pending[i].raw.Close() // its handshake fails and records the rejection
	g.pending = slices.Delete(g.pending, i, i+1)
}

// endHandshake unregisters an inbound handshake and reports whether beginHandshake closed it.
func (g *Guard) endHandshake(raw net.Conn) (displaced bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := len(g.pending)
	g.pending = slices.DeleteFunc(g.pending, func(p pendingConn) bool { return p.raw == raw })
	return len(g.pending) == before
}

// conn is a connection that passed a Guard.
type conn struct {
	net.Conn // TLS on top of raw, or raw itself

	raw     net.Conn
	guard   *Guard
	dialer  bool
	started atomic.Bool // Read has been called
}

var errDisplaced = fmt.Errorf("more than %d pending handshakes", maxPending)

func (c *conn) handshake() (*tls.Conn, error) {
	config := c.guard.keyring.TLS(c.guard.plane)
	if c.dialer {
		secured := tls.Client(c.raw, config)
		err := secured.Handshake() //nolint:noctx // bounded by the deadline
		return secured, err
	}
	secured := tls.Server(c.raw, config)
	c.guard.beginHandshake(c.raw)
	err := secured.Handshake() //nolint:noctx // bounded by the deadline
	if c.guard.endHandshake(c.raw) {
		err = errDisplaced
	}
	return secured, err
}

// recordFailure records a failed handshake, unless the connection was merely closed.
func (c *conn) recordFailure(err error) error {
	reason := Classify(err)
	header, notTLS := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case errors.Is(err, errDisplaced):
		reason = Overloaded
	case notTLS && !c.dialer && isPlaintextNode(c.guard.plane, header.RecordHeader):
		reason = NoSecret
		_, _ = io.WriteString(c.raw, noSecretAlert) // the connection is rejected either way
	case Disconnected(err), c.dialer && reason == Stalled: // an unreachable node is not a rejected one
		return fmt.Errorf("TLS handshake: %w", err)
	}
	return c.rejectPeer(reason, err)
}

// Disconnected reports whether err only means that one side closed the connection, as a port probe or a stopping node does.
func Disconnected(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// isPlaintextNode reports whether a stream starts like that of a node without a secret. It only selects the
// message that is logged.
func isPlaintextNode(p Plane, start [5]byte) bool {
	if p == Raft { // a 32-bit length, then the type of a handshake frame
		return start[0] == 0 && start[1] == 0 && start[4] == 1
	}
	const lastMessageType, msgpackMap = 13, 0x80
	return start[0] <= lastMessageType && start[1]&0xf0 == msgpackMap
}

func (c *conn) rejectPeer(reason Reason, detail error) error {
	err, peer := &RejectedError{reason}, c.raw.RemoteAddr().String()
	c.guard.rejections.Record(c.guard.plane, reason, peer, detail)
	if c.dialer && (reason == WrongSecret || reason == NoSecret) {
		c.guard.mismatch.Store(&mismatch{"cannot connect to " + peer + ": " + err.Error(), time.Now()})
	}
	return err
}

// Read detects a secret mismatch in the first bytes: a plaintext connection receives a TLS record, or a TLS 1.3
// dialer learns that the listener rejected its certificate.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.started.Swap(true) {
		return n, err
	}
	switch plain := c.guard.keyring == nil; {
	case plain && n > 0 && c.dialer && b[0] == alertRecord:
		return 0, c.rejectPeer(NoSecret, errors.New("this node has no secret"))
	case plain && n > 0 && !c.dialer && b[0] == handshakeRecord:
		_, _ = io.WriteString(c.raw, noSecretAlert) // the connection is rejected either way
		return 0, c.rejectPeer(NoSecret, errors.New("this node has no secret"))
	case !plain && err != nil && Classify(err) == WrongSecret:
		return n, c.rejectPeer(WrongSecret, err)
	}
	return n, err
}

// Close closes the socket without TLS's closing alert, which can block for seconds behind a stalled peer. Both
// protocols frame their messages, so truncation is detected without it.
func (c *conn) Close() error {
	c.guard.mu.Lock()
	delete(c.guard.open, c)
	c.guard.mu.Unlock()
	return c.raw.Close()
}
