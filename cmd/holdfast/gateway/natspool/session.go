package natspool

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"golang.org/x/sync/singleflight"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A Session is the connection of one login. It is safe for concurrent use.
type Session struct {
	// Authenticated is false if NATS would also have accepted a caller who knows no credential.
	Authenticated bool

	config      *Config
	login       Login
	ctx         context.Context //nolint:containedctx // ends with the connection, and has the cause
	end         context.CancelCauseFunc
	conn        *transport.Conn
	publisher   transport.Publisher
	inboxPrefix atomic.Pointer[string] // nil until NATS has allowed one
	reads       chan struct{}          // limits the reads in flight
	lookups     singleflight.Group

	// The pool's mutex guards these.
	users    int
	lastUsed time.Time

	mu     sync.Mutex
	queues map[string]*queueFacts
}

func openSession(ctx context.Context, config *Config, login Login) (*Session, error) {
	s := &Session{
		config: config, login: login, reads: make(chan struct{}, maxReads), queues: map[string]*queueFacts{},
	}
	s.ctx, s.end = context.WithCancelCause(ctx)
	err := s.connect()
	if err == nil {
		context.AfterFunc(s.ctx, s.conn.Close) //nolint:contextcheck // derived from ctx
		s.Authenticated = s.conn.Session().AuthRequired() && login.User+login.Token != ""
		s.publisher = transport.Publisher{Conn: s.conn, FillOptions: true, FindQueue: reportUnserved}
		err = s.chooseInboxPrefix()
	}
	if err != nil {
		s.end(err)
		return nil, err
	}
	return s, nil
}

func (s *Session) connect() (err error) {
	access, logOutage := s.config.Connection.Access, natsclient.LogOutages(s.config.Log)
	dial := &natsclient.Dial{
		URL: s.config.Connection.Server, Name: "holdfast http", Timeout: s.config.Connection.Timeout, Prefix: "--",
		IfDown: "check --server or NATS_URL", OnError: s.handleError, Option: s.setOptions,
		OnEvent: func(event transport.Event) {
			if event.Err != nil && isLoginError(event.Err) {
				s.end(ErrLogin)
			} else {
				logOutage(event)
			}
		},
	}
	if !s.login.Own {
		dial.URL = strings.Join(anonymousURLs(dial.URL), ",")
		access = natsclient.Flags{
			User: s.login.User, Password: s.login.Password, Token: s.login.Token,
			TLSCA: access.TLSCA, TLSFirst: access.TLSFirst, Domain: access.Domain,
		}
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

// setOptions is a nats.Option.
func (s *Session) setOptions(options *nats.Options) error {
	if prefix := s.inboxPrefix.Load(); prefix != nil {
		options.InboxPrefix = *prefix
	}
	if _, err := jwt.DecodeUserClaims(s.login.Token); err == nil {
		noSignature := func([]byte) ([]byte, error) { return nil, nil } // NATS then accepts only a bearer JWT
		return nats.UserJWT(func() (string, error) { return s.login.Token, nil }, noSignature)(options)
	}
	return nil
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

// chooseInboxPrefix proves that replies can arrive. Otherwise a job would be stored, and never confirmed.
func (s *Session) chooseInboxPrefix() error {
	prefixes, nc := s.inboxPrefixes(), s.conn.Session()
	for _, prefix := range prefixes {
		unique := rand.Text()
		subscription, err := nc.Subscribe(prefix+"."+unique+".*", func(*nats.Msg) {})
		if err != nil || nc.FlushTimeout(s.config.Connection.Timeout) != nil || subscription.Unsubscribe() != nil {
			return errNotConnected
		}
		err = nc.LastError()
		if errors.Is(err, nats.ErrMaxSubscriptionsExceeded) {
			return fmt.Errorf("%w: %w", ErrBusy, err)
		}
		if err == nil || !strings.Contains(err.Error(), unique) {
			s.inboxPrefix.Store(&prefix)
			nc.Opts.InboxPrefix = prefix // it has not sent a request yet
			return nil
		}
	}
	return fmt.Errorf("%w: the NATS user may not subscribe below %s; name its inbox prefix in the header "+
		"Holdfast-Inbox-Prefix, or for links in --inbox-prefix", ErrDenied, strings.Join(prefixes, " or "))
}

// handleError receives the errors that NATS reports apart from any reply.
func (s *Session) handleError(err error) {
	switch {
	case errors.Is(err, nats.ErrPermissionViolation):
		// The connection ends the request of a denied publish.
		if prefix := s.inboxPrefix.Load(); prefix != nil && strings.Contains(err.Error(), `Subscription to "`+*prefix+".") {
			s.end(fmt.Errorf("%w: the NATS user may no longer subscribe to its inbox", ErrDenied))
		}
	case isLoginError(err):
		s.end(ErrLogin)
	default:
		s.config.Log("Warning: NATS reports: %s.", err.Error())
	}
}

// HasEnded reports whether the connection is closed for good. The pool then opens another for the next request.
func (s *Session) HasEnded() bool { return s.ctx.Err() != nil }
