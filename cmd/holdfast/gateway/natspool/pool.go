package natspool

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

const (
	// maxDials bounds the logins that NATS is checking at once.
	maxDials = 64
	idleTime = 5 * time.Minute
)

// Config has the settings of a pool.
type Config struct {
	// Connection has the server, the time for which a request is repeated, and the gateway's own login.
	Connection natsclient.ServiceFlags
	MaxLogins  int
	Log        func(format string, args ...any)
}

// Login is a caller's whole credential. The zero value connects without any.
type Login struct {
	User, Password, Token, InboxPrefix string
	// Own selects the gateway's own credentials and client certificate.
	Own bool
}

// A Pool holds the sessions. It is safe for concurrent use.
type Pool struct {
	config Config
	ctx    context.Context //nolint:containedctx // the pool's life; its work is shared between requests
	stop   context.CancelFunc
	probes singleflight.Group

	mu       sync.Mutex
	sessions map[Login]*Session
	dials    map[Login]*pendingDial
}

type pendingDial struct {
	done    chan struct{}
	waiters int
	session *Session
	err     error
}

// New returns an empty pool, which works until Close.
func New(ctx context.Context, config Config) *Pool {
	p := &Pool{config: config, sessions: map[Login]*Session{}, dials: map[Login]*pendingDial{}}
	p.ctx, p.stop = context.WithCancel(ctx)
	go p.closeIdleSessions()
	return p
}

// Close ends all sessions.
func (p *Pool) Close() { p.stop() }

// Size returns the number of sessions.
func (p *Pool) Size() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.sessions)
}

// Acquire returns the session of a login, and connects if there is none. The caller must release it.
func (p *Pool) Acquire(login Login) (*Session, error) {
	p.mu.Lock()
	if s := p.sessions[login]; s != nil && s.ctx.Err() == nil {
		s.users++
		p.mu.Unlock()
		return s, nil
	}
	dial := p.dials[login]
	if dial == nil {
		if len(p.dials) >= maxDials && !login.Own {
			p.mu.Unlock()
			return nil, fmt.Errorf("%w: %d are being checked", ErrBusy, maxDials)
		}
		dial = &pendingDial{done: make(chan struct{})}
		p.dials[login] = dial
		go p.addSession(login, dial)
	}
	dial.waiters++
	p.mu.Unlock()
	<-dial.done
	return dial.session, dial.err
}

// Release ends one use of a session.
func (p *Pool) Release(s *Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.users--
	s.lastUsed = time.Now()
}

// addSession evicts another session only after NATS has accepted the login, so that wrong passwords displace nobody.
func (p *Pool) addSession(login Login, dial *pendingDial) {
	defer close(dial.done)
	s, err := openSession(p.ctx, &p.config, login)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.dials, login)
	delete(p.sessions, login)
	switch {
	case err != nil:
		dial.err = err
	case len(p.sessions) < p.config.MaxLogins, login.Own, p.evictOldest(time.Now()):
		s.users = dial.waiters
		p.sessions[login], dial.session = s, s
	default:
		dial.err = fmt.Errorf("%w: the gateway's --max-logins is %d", ErrBusy, p.config.MaxLogins)
		s.end(dial.err)
	}
}

// evictOldest closes the session that has been idle longest, if it was last used before a time. The caller holds the lock.
func (p *Pool) evictOldest(before time.Time) bool {
	var oldest *Session
	for _, s := range p.sessions {
		if s.users == 0 && !s.login.Own && s.lastUsed.Before(before) {
			oldest, before = s, s.lastUsed
		}
	}
	if oldest != nil {
		oldest.end(errNotConnected)
		delete(p.sessions, oldest.login)
	}
	return oldest != nil
}

func (p *Pool) closeIdleSessions() {
	for transport.Sleep(p.ctx, time.Minute) {
		p.mu.Lock()
		for evicted := true; evicted; {
			evicted = p.evictOldest(time.Now().Add(-idleTime))
		}
		p.mu.Unlock()
	}
}

// Ready reports whether NATS is reachable. It needs no login.
func (p *Pool) Ready() bool {
	p.mu.Lock()
	sessions := slices.Collect(maps.Values(p.sessions))
	p.mu.Unlock()
	if slices.ContainsFunc(sessions, func(s *Session) bool { return s.conn.CheckReady() == nil }) {
		return true
	}
	_, err, _ := p.probes.Do("", func() (any, error) { return nil, Probe(p.ctx, p.config.Connection.Server) })
	return err == nil
}

// Probe returns nil if any of the servers accepts a TCP connection.
func Probe(ctx context.Context, servers string) error {
	dialer := net.Dialer{Timeout: time.Second}
	urls, err := transport.ParseServers(servers)
	for _, server := range urls {
		if conn, err := dialer.DialContext(ctx, "tcp", server.Host); err == nil {
			return conn.Close()
		}
	}
	return cmp.Or(err, errNotConnected)
}
