package natspool

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"golang.org/x/sync/singleflight"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A Session is the connection of one login. It is safe for concurrent use.
type Session struct {
	// Authenticated is false if NATS would also have accepted a caller who knows no credential.
	Authenticated bool

	config       *Config
	login        Login
	ctx          context.Context //nolint:containedctx // ends with the connection, and has the cause
	end          context.CancelCauseFunc
	conn         *nats.Conn
	disconnected atomic.Bool
	reads        chan struct{} // limits the reads in flight
	lookups      singleflight.Group

	// The pool's mutex guards these.
	users    int
	lastUsed time.Time

	mu       sync.Mutex
	inbox    string // ends with a dot
	lastCall uint64
	calls    map[uint64]openCall
	lanes    map[destination]*lane
	queues   map[string]*queueFacts
}

func openSession(ctx context.Context, config *Config, login Login) (*Session, error) {
	s := &Session{
		config: config, login: login, reads: make(chan struct{}, maxReads),
		calls: map[uint64]openCall{}, lanes: map[destination]*lane{}, queues: map[string]*queueFacts{},
	}
	s.ctx, s.end = context.WithCancelCause(ctx)
	err := s.connect()
	if err == nil {
		context.AfterFunc(s.ctx, s.conn.Close) //nolint:contextcheck // derived from ctx
		s.Authenticated = s.conn.AuthRequired() && login.User+login.Token != ""
		err = s.subscribeToInbox()
	}
	if err != nil {
		s.end(err)
		return nil, err
	}
	return s, nil
}

func (s *Session) connect() (err error) {
	access := s.config.Connection.Access
	dial := &natsclient.Dial{
		URL: s.config.Connection.Server, Name: "holdfast http", Timeout: s.config.Connection.Timeout, Prefix: "--",
		IfDown: "check --server or NATS_URL", OnError: s.handleError, Uploading: func() bool { return false },
		OnFailure: func(failures string) { s.config.Log("Warning: cannot connect to %s; retrying.", failures) },
		// Without a buffer, a request that was reported as failed is never sent later.
		Options: append(natsclient.PersistentOptions(), nats.ReconnectBufSize(-1),
			nats.DisconnectErrHandler(s.handleDisconnect), nats.ReconnectHandler(s.handleReconnect),
			nats.ClosedHandler(func(*nats.Conn) { s.end(errNotConnected) })),
	}
	if !s.login.Own {
		dial.URL = strings.Join(anonymousURLs(dial.URL), ",")
		access = natsclient.Flags{
			User: s.login.User, Password: s.login.Password, Token: s.login.Token,
			TLSCA: access.TLSCA, TLSFirst: access.TLSFirst,
		}
	}
	if _, err := jwt.DecodeUserClaims(s.login.Token); err == nil {
		noSignature := func([]byte) ([]byte, error) { return nil, nil } // NATS then accepts only a bearer JWT
		dial.Options = append(dial.Options, nats.UserJWT(func() (string, error) { return s.login.Token, nil }, noSignature))
	}
	s.conn, err = access.Connect(dial)
	switch {
	case err == nil:
		return nil
	case isLoginError(err):
		return ErrLogin
	}
	s.config.Log("Warning: %s.", err.Error())
	return errNotConnected
}

// anonymousURLs splits a list of servers, and removes their credentials, which nats.go would prefer to a caller's.
func anonymousURLs(servers string) (urls []string) {
	for server := range strings.SplitSeq(servers, ",") {
		scheme, rest, found := strings.Cut(strings.TrimSpace(server), "://")
		if !found {
			scheme, rest = "nats", scheme
		}
		if rest != "" {
			urls = append(urls, scheme+"://"+rest[strings.LastIndex(rest, "@")+1:])
		}
	}
	return urls
}

func (s *Session) inboxPrefixes() []string {
	const standard = "_INBOX"
	user, given := s.login.User, s.login.InboxPrefix
	if access := &s.config.Connection.Access; s.login.Own {
		user = access.User
		if access.InboxPrefix != standard {
			given = access.InboxPrefix
		}
	}
	switch {
	case given != "":
		return []string{given}
	case jsapi.ValidLiteral(user) && len(user) <= jsapi.MaxNameLen:
		return []string{standard + "_" + user, standard}
	}
	return []string{standard}
}

// subscribeToInbox proves that replies can arrive. Otherwise a job would be stored, and never confirmed.
func (s *Session) subscribeToInbox() error {
	prefixes := s.inboxPrefixes()
	for _, prefix := range prefixes {
		unique := rand.Text()
		inbox := prefix + "." + unique + "."
		subscription, err := s.conn.Subscribe(inbox+"*", s.handleReply)
		if err != nil || s.conn.FlushTimeout(s.config.Connection.Timeout) != nil {
			return errNotConnected
		}
		err = s.conn.LastError()
		if errors.Is(err, nats.ErrMaxSubscriptionsExceeded) {
			return fmt.Errorf("%w: %w", ErrBusy, err)
		}
		if err == nil || !strings.Contains(err.Error(), unique) {
			s.mu.Lock()
			s.inbox = inbox
			s.mu.Unlock()
			return nil
		}
		_ = subscription.Unsubscribe() // the next step notices a closed connection
	}
	return fmt.Errorf("%w: the NATS user may not subscribe below %s; name its inbox prefix in the header "+
		"Holdfast-Inbox-Prefix, or for links in --inbox-prefix", ErrDenied, strings.Join(prefixes, " or "))
}

// handleError receives the errors that NATS reports apart from any reply.
func (s *Session) handleError(err error) {
	switch {
	case errors.Is(err, nats.ErrPermissionViolation):
		s.handleViolation(err.Error())
	case isLoginError(err):
		s.end(ErrLogin)
	default:
		s.config.Log("Warning: NATS reports: %s.", err.Error())
	}
}

// handleViolation fails one request for each denied publish. That is the newest of its subject, because an older one may
// have passed before the permission was withdrawn.
func (s *Session) handleViolation(text string) {
	_, rest, _ := strings.Cut(text, " to ")
	quoted, _ := strconv.QuotedPrefix(rest)
	subject, _ := strconv.Unquote(quoted)
	s.mu.Lock()
	defer s.mu.Unlock()
	if subject == s.inbox+"*" {
		s.end(fmt.Errorf("%w: the NATS user may no longer subscribe to its inbox", ErrDenied))
	}
	var newest uint64
	for id, call := range s.calls {
		if call.subject == subject {
			newest = max(newest, id)
		}
	}
	s.finishCall(newest, callResult{err: fmt.Errorf("%w: the NATS user may not publish to %s", ErrDenied, subject)})
}

func (s *Session) handleDisconnect(_ *nats.Conn, err error) {
	s.disconnected.Store(true)
	s.config.Log("Disconnected from NATS: %s. Reconnecting.", cmp.Or(err, nats.ErrConnectionClosed).Error())
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.calls {
		s.finishCall(id, callResult{err: errNoReply})
	}
}

func (s *Session) handleReconnect(conn *nats.Conn) {
	s.disconnected.Store(false)
	s.config.Log("Reconnected to %s.", conn.ConnectedAddr())
}

// HasEnded reports whether the connection is closed for good. The pool then opens another for the next request.
func (s *Session) HasEnded() bool { return s.ctx.Err() != nil }
