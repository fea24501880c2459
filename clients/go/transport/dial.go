package transport

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
)

// A dialer chooses servers and connects to them. It is not safe for concurrent use.
type dialer struct {
	Config

	// onViolation gets each permissions violation.
	onViolation func(error)
	configured  []*url.URL
	announced   []*url.URL
	// origin is the configured server that was last connected. Announced servers share its login and its TLS name.
	origin *url.URL
}

// lameDuckDelay is how long a client stays connected after the notice of lame duck mode. A node that is shutting down sends
// its last replies and closes the connection sooner.
const lameDuckDelay = time.Second

// A session is a NATS connection that never reconnects.
type session struct {
	*nats.Conn

	server *url.URL
	socket *socket
	ended  chan struct{}
	// lameDuck gets a value lameDuckDelay after the server has announced lame duck mode.
	lameDuck chan struct{}
	// knownServers is the server list as of its last addition. A node withdraws the servers that it cannot reach.
	knownServers atomic.Pointer[[]string]
	// cause, if set, explains the end of the session better than LastError does.
	cause atomic.Pointer[error]
}

// dial tries all configured servers, and then announced ones for about a second. Those are rotated, so that unreachable ones
// never delay the next try of a configured server for long. The server that the client is leaving, if any, comes last,
// because a load balancer may choose another node this time.
func (d *dialer) dial(leaving *url.URL) (*session, error) {
	o, err := d.Options()
	if err != nil {
		return nil, err
	}
	if d.origin == nil && !o.NoRandomize {
		shuffleServers(d.configured)
	}
	var failures []error
	tryConfigured := func(last bool) *session {
		for _, server := range d.configured {
			if (server == leaving) != last {
				continue
			}
			s, err := d.connectTo(o, server)
			if err == nil {
				d.origin = server
				return s
			}
			failures = append(failures, err)
		}
		return nil
	}
	if s := tryConfigured(false); s != nil {
		return s, nil
	}
	for tried, start := 0, time.Now(); tried < len(d.announced) && time.Since(start) < time.Second; tried++ {
		server := d.announced[0]
		moveToEnd(d.announced, server)
		s, err := d.connectTo(d.forAnnounced(o, server), server)
		if err == nil {
			return s, nil
		}
		failures = append(failures, err)
	}
	if s := tryConfigured(true); s != nil {
		return s, nil
	}
	return nil, d.explainFailures(failures)
}

// explainFailures returns the error of a round of tries. Only a client that has never connected suggests starting a node,
// because that is no remedy for an outage.
func (d *dialer) explainFailures(failures []error) error {
	err := dialError(failures)
	if d.origin == nil && IsUnreachable(err) {
		return fmt.Errorf("%w; %s", err, d.IfDown)
	}
	return err
}

// An unreachableError means that no socket to a server could be opened.
type unreachableError struct{ error }

// IsUnreachable reports whether a dial has failed because no server could be reached at all.
func IsUnreachable(err error) bool {
	failures, ok := errors.AsType[dialError](err)
	return ok && !slices.ContainsFunc(failures, func(err error) bool { return !errors.As(err, new(unreachableError)) })
}

// IsLoginFailure reports whether a server has rejected the client's credentials.
func IsLoginFailure(err error) bool {
	return errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthExpired) ||
		errors.Is(err, nats.ErrAuthRevoked) || errors.Is(err, nats.ErrAccountAuthExpired)
}

// A dialError has the failure of each try.
type dialError []error

func (e dialError) Unwrap() []error { return e }

// Error returns one line that does not depend on the order of the tries.
func (e dialError) Error() string {
	texts := make([]string, len(e))
	for i, err := range e {
		texts[i] = err.Error()
	}
	slices.Sort(texts)
	return strings.Join(texts, "; ")
}

// forAnnounced returns the options for an announced server. If only its IP address is known, they expect the certificate of
// the configured host.
func (d *dialer) forAnnounced(o nats.Options, server *url.URL) nats.Options {
	if net.ParseIP(server.Hostname()) != nil && net.ParseIP(d.origin.Hostname()) == nil {
		o.TLSConfig = cmp.Or(o.TLSConfig.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
		o.TLSConfig.ServerName = cmp.Or(o.TLSConfig.ServerName, d.origin.Hostname())
	}
	return o
}

// useAnnouncedServers replaces the announced servers with those of an ended session, and moves that session's server to the
// end of its list.
func (d *dialer) useAnnouncedServers(s *session) {
	d.announced = d.parseAnnounced(s.Servers())
	moveToEnd(d.configured, s.server)
	moveToEnd(d.announced, s.server)
}

// useWithdrawnServers replaces the announced servers with those that a session's node has withdrawn. If the node is cut off
// from its cluster, they are on the other side of the partition.
func (d *dialer) useWithdrawnServers(s *session) {
	sameSide := s.Servers()
	isOnSameSide := func(server string) bool { return slices.Contains(sameSide, server) }
	d.announced = d.parseAnnounced(slices.DeleteFunc(slices.Clone(*s.knownServers.Load()), isOnSameSide))
	moveToEnd(d.configured, s.server)
}

func (d *dialer) parseAnnounced(servers []string) (list []*url.URL) {
	for _, text := range servers {
		if u, err := url.Parse(text); err == nil && !slices.ContainsFunc(d.configured, sameHost(u)) {
			u.Scheme, u.User = d.origin.Scheme, d.origin.User
			list = append(list, u)
		}
	}
	return list
}

func sameHost(a *url.URL) func(*url.URL) bool {
	return func(b *url.URL) bool { return a.Host == b.Host }
}

func moveToEnd(servers []*url.URL, server *url.URL) {
	if i := slices.IndexFunc(servers, sameHost(server)); i >= 0 {
		copy(servers[i:], servers[i+1:])
		servers[len(servers)-1] = server
	}
}

func shuffleServers(servers []*url.URL) {
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
}

// connectTo opens a session with one server. After a failed handshake, nats.go tries the servers that it has just
// discovered, and discards the cause. Only a second handshake that ignores those servers reveals the cause.
func (d *dialer) connectTo(o nats.Options, server *url.URL) (*session, error) {
	s, err := d.openSession(o, server)
	if !errors.Is(err, errHandshake) {
		return s, err
	}
	o.IgnoreDiscoveredServers = true
	s, cause := d.openSession(o, server)
	if cause == nil {
		s.Close() // it would know no server to fail over to
	}
	return nil, cmp.Or(cause, err)
}

var errHandshake = errors.New("the handshake failed")

// openSession makes one attempt to connect to a server, with the reconnects of nats.go turned off.
func (d *dialer) openSession(o nats.Options, server *url.URL) (*session, error) {
	sockets := &socketDialer{dialer: o.CustomDialer}
	if sockets.dialer == nil {
		sockets.dialer = cmp.Or(o.Dialer, &net.Dialer{Timeout: o.Timeout})
	}
	s := &session{server: server, ended: make(chan struct{}), lameDuck: make(chan struct{}, 1)}
	o.DiscoveredServersCB = chainHandlers(s.noteServers, o.DiscoveredServersCB)
	o.LameDuckModeHandler = chainHandlers(s.noteLameDuck, o.LameDuckModeHandler)
	o.Url = server.String()
	o.CustomDialer = sockets
	o.AllowReconnect = false
	o.RetryOnFailedConnect = false
	// As in nats.go, one secure URL requires TLS of all servers.
	secure := func(u *url.URL) bool { return u.Scheme == "tls" || u.Scheme == "wss" }
	o.Secure = o.Secure || slices.ContainsFunc(d.configured, secure)
	o.ClosedCB = func(*nats.Conn) { close(s.ended) }
	theirs := o.AsyncErrorCB
	o.AsyncErrorCB = func(nc *nats.Conn, sub *nats.Subscription, err error) {
		if theirs != nil {
			theirs(nc, sub, err)
		}
		switch {
		case IsLoginFailure(err):
			s.cause.Store(&err)
		case errors.Is(err, nats.ErrPermissionViolation):
			d.onViolation(err)
		case theirs == nil && !errors.As(err, new(net.Error)): // calls report those
			d.OnEvent(Event{Kind: ServerError, Err: err})
		}
	}
	nc, err := o.Connect()
	s.Conn, s.socket = nc, sockets.socket
	if s.socket == nil && len(sockets.failures) > 0 {
		return nil, unreachableError{dialError(sockets.failures)}
	}
	if err == nil {
		// The server applies the account's limits after the handshake, so it may still reject the client.
		err = nc.FlushTimeout(nc.Opts.Timeout)
		if err == nil {
			s.noteServers(nc)
			return s, nil
		}
		err = cmp.Or(nc.LastError(), err)
		nc.Close()
	}
	if s.socket != nil {
		_ = s.socket.Close() // nats.go may have closed it
	}
	return nil, fmt.Errorf("%s: %w%s", server.Host, err, handshakeHint(err, s.socket))
}

// chainHandlers calls the application's handler, which may be nil, after ours.
func chainHandlers(ours, theirs nats.ConnHandler) nats.ConnHandler {
	return func(nc *nats.Conn) {
		ours(nc)
		if theirs != nil {
			theirs(nc)
		}
	}
}

func (s *session) noteServers(nc *nats.Conn) {
	servers := nc.Servers()
	s.knownServers.Store(&servers)
}

func (s *session) noteLameDuck(*nats.Conn) {
	time.AfterFunc(lameDuckDelay, func() {
		select {
		case s.lameDuck <- struct{}{}:
		default:
		}
	})
}

// handshakeHint returns the likely cause of a failed TLS handshake as a suffix for its error, or "".
func handshakeHint(err error, s *socket) string {
	var record tls.RecordHeaderError
	switch {
	case errors.As(err, &record) && string(record.RecordHeader[:]) == "-ERR ":
		return " (the server rejected the client before TLS, as it does at its maximum connections)"
	case errors.As(err, &record) && string(record.RecordHeader[:]) == "INFO ":
		return " (the server does not use handshake_first; unset NATS_TLS_FIRST)"
	case errors.Is(err, os.ErrDeadlineExceeded) && s != nil && s.received.Load() == 0:
		return " (the server sent nothing; if it uses handshake_first, set NATS_TLS_FIRST)"
	}
	return ""
}

// drop ends the session at once, even while a write blocks nats.go.
func (s *session) drop(cause error) {
	s.cause.Store(&cause)
	_ = s.socket.Close() // it may have ended already
}

// endCause returns why the session has ended.
func (s *session) endCause() error {
	err := cmp.Or(s.LastError(), nats.ErrConnectionClosed)
	if cause := s.cause.Load(); cause != nil {
		err = *cause
	}
	return fmt.Errorf("%s: %w", s.server.Host, err)
}

// A socketDialer keeps the socket of one connection, and the error of each address, which nats.go discards.
type socketDialer struct {
	dialer   nats.CustomDialer
	socket   *socket
	failures []error
}

func (d *socketDialer) Dial(network, address string) (net.Conn, error) {
	if d.socket != nil {
		return nil, errHandshake
	}
	c, err := d.dialer.Dial(network, address)
	if err != nil {
		d.failures = append(d.failures, err)
		return nil, err
	}
	d.socket = &socket{Conn: c}
	return d.socket, nil
}

// SkipTLSHandshake passes on an optional method of [nats.CustomDialer].
func (d *socketDialer) SkipTLSHandshake() bool {
	skipper, ok := d.dialer.(interface{ SkipTLSHandshake() bool })
	return ok && skipper.SkipTLSHandshake()
}

// A socket counts the bytes that it receives, which distinguishes a slow download from a frozen connection.
type socket struct {
	net.Conn

	received atomic.Uint64
}

func (s *socket) Read(buffer []byte) (int, error) {
	n, err := s.Conn.Read(buffer)
	s.received.Add(uint64(n))
	return n, err
}

// Write hides the error of a connection that the server has closed. Read reports it, after any reason that the server sent.
func (s *socket) Write(data []byte) (int, error) {
	n, err := s.Conn.Write(data)
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) {
		return len(data), nil
	}
	return n, err
}
