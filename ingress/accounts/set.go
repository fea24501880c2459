package accounts

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
	"github.com/holdfast-mq/holdfast/ingress/conn"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
)

// Set holds the accounts of a node. It does not change after NewSet.
type Set struct {
	cfg      *ports.Config
	scope    *scope.Scope
	byName   map[string]*Account
	prefixes []string
	streams  Streams
}

// Streams finds the stream that stores a subject. See directory.Directory.StreamOf.
type Streams interface {
	StreamOf(account, subject string) string
}

// NewSet returns the listed accounts, not yet connected; see Account.Open.
func NewSet(cfg *ports.Config, tasks *scope.Scope, list []ports.Account, streams Streams) *Set {
	s := &Set{cfg: cfg, scope: tasks, byName: make(map[string]*Account), prefixes: []string{jsapi.DefaultPrefix}}
	s.streams = streams
	if cfg.Domain != "" {
		s.prefixes = append(s.prefixes, jsapi.DomainPrefix(cfg.Domain))
	}
	actions := trail.New(cfg.Logger, tasks, cfg.Origins())
	for _, a := range list {
		s.byName[a.Name] = &Account{
			Account: a, Trail: actions, set: s,
			leafAcks: newAckScope(cfg.Domain, leafSalt, a.Name), hubAcks: newAckScope(cfg.Domain, hubSalt, a.Name),
		}
	}
	return s
}

// Get returns an account, or nil if there is none of that name.
func (s *Set) Get(name string) *Account { return s.byName[name] }

// All returns the accounts by name. The caller must not change the map.
func (s *Set) All() map[string]*Account { return s.byName }

// APIPrefixes returns the subject prefixes under which the accounts serve the JetStream API.
func (s *Set) APIPrefixes() []string { return s.prefixes }

// Flush calls Account.Flush on every account.
func (s *Set) Flush() {
	for _, a := range s.byName {
		a.Flush()
	}
}

// CloseConns closes the client connections, after the handlers have received what the hub had sent.
func (s *Set) CloseConns() {
	for _, a := range s.byName {
		if a.Conn != nil {
			a.Flush()
			a.Conn.Close()
		}
	}
}

// CloseLinks closes the links.
func (s *Set) CloseLinks() {
	for _, a := range s.byName {
		if a.Link != nil {
			a.Link.Close()
		}
	}
}

// ConnStatus returns the state of each account's client connection. It omits a Conn without conn.Conn's Status method.
func (s *Set) ConnStatus() map[string]conn.Status {
	out := make(map[string]conn.Status, len(s.byName))
	for name, a := range s.byName {
		out[name] = a.Conn.Status()
	}
	return out
}

// LinkLosses counts the links of all accounts that were lost.
func (s *Set) LinkLosses() (losses uint64) {
	for _, a := range s.byName {
		losses += a.Link.Status().Losses
	}
	return losses
}

// LinkDown returns since when the link of any account is down, and whether one is.
func (s *Set) LinkDown() (since time.Time, down bool) {
	for _, a := range s.byName {
		if at, d := a.Link.Down(); d && (!down || at.Before(since)) {
			since, down = at, true
		}
	}
	return since, down
}

// Detached reports whether the uplink of an account is down.
func (s *Set) Detached(account string) bool {
	return s.cfg.Detached(account)
}

// AnyDetached reports whether some uplink is down. This node then cannot account for the pulls of its workers.
func (s *Set) AnyDetached() bool {
	for name, a := range s.byName {
		if a.Uplink && s.Detached(name) {
			return true
		}
	}
	return false
}

const (
	// flushFor bounds how long one account's link holds up the deliveries of the others.
	flushFor = time.Second
)

// MeasureBacklog implements pace.Measure.
func (s *Set) MeasureBacklog(ctx context.Context) (window int, slow map[string][]string) {
	flush, cancel := context.WithTimeout(ctx, flushFor)
	defer cancel()
	for _, a := range s.byName {
		if a.delivered.Swap(false) {
			_ = a.Link.Flush(flush) // a link that is down or full rejects deliveries itself
		}
	}
	return s.cfg.Backlog(ctx)
}

// Node returns the ID of this node.
func (a *Account) Node() string { return a.set.cfg.Node }
