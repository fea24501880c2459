package hub

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Reload reads Config.ClientTokens, Config.ConfigFile and its certificates again, and applies them as nats-server does on
// SIGHUP: clients that are no longer authorized are disconnected, the others stay. If the file is invalid, or
// changes a setting that needs a restart, the error wraps ErrConfig and the old settings stay in force, with
// their certificates renewed. Reload applies nothing if the file and the certificates are unchanged.
//
// Whatever the file says, Reload then disconnects routed servers that Config.RouteTLS no longer accepts.
func (h *Hub) Reload() error {
	<-h.gate.opened // see SetRoutes
	err := h.reloadFile()
	if errors.Is(err, ErrConfig) {
		h.renewCertificates()
	}
	return errors.Join(err, h.dropUnverifiedRoutes(h.ctx))
}

// renewCertificates loads the certificates of the settings in force, so that a mistake elsewhere in the file does not let
// them expire. It ignores a broken one, which reloadFile reports once the file is valid.
func (h *Hub) renewCertificates() {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := *h.current
	next.digest, next.certificates = readCertificates(next.text, next.file.raw)
	if !h.stopped && next.digest != h.current.digest && h.applyPlan(&next) == nil {
		h.usePlan(&next)
	}
}

func (h *Hub) reloadFile() error {
	next, err := newPlan(h.plan.cfg)
	if err != nil {
		return err
	}
	next.clients, next.leafs, next.key = h.plan.clients, h.plan.leafs, h.plan.key

	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopped {
		return ErrStopped
	}
	if change := h.current.restartChange(next); change != "" {
		return restartError(next.file.path, change)
	}
	if next.digest != h.current.digest || next.tokens != h.current.tokens {
		if err := h.applyPlan(next); err != nil {
			return err
		}
	}
	h.usePlan(next) // the digest does not cover the jetstream keys
	next.warn()
	return nil
}

// usePlan records the plan that is in force. The caller holds h.mu, or is Start.
func (h *Hub) usePlan(p *plan) {
	h.current = p
	h.certificates.Store(&p.certificates)
	h.quotas.Store(p.quotas())
	h.imports.Store(p.apiImports())
	h.uplinks.enabled.Store(&p.uplinked)
}

// applyPlan gives nats-server the options of next. The caller holds h.mu.
func (h *Hub) applyPlan(next *plan) error {
	if err := h.current.certificates.checkRenewal(next.certificates, time.Now()); err != nil {
		return err
	}
	if err := h.checkConnectionLimits(next); err != nil {
		return err
	}
	opts, err := next.options(h.routes)
	if err != nil {
		return err
	}
	return h.apply(opts)
}

// apply gives nats-server new options. The caller holds h.mu.
func (h *Hub) apply(opts *server.Options) error {
	path := h.plan.file.path
	h.reloading.Lock()
	defer h.reloading.Unlock()
	exemptAgain := h.keepExempt(opts)
	defer exemptAgain()
	switch err := h.srv.ReloadOptions(opts); {
	case errors.Is(err, server.ErrServerNotRunning):
		return ErrStopped
	case errors.Is(err, server.ErrConfigReloadNotSupported):
		// The rest of the text shows the old and the new value, which may hold passwords.
		text, _, _ := strings.Cut(err.Error(), ": old=")
		_, setting, _ := strings.Cut(text, " for ")
		return restartError(path, setting+" changed")
	case err != nil:
		return fileError(path, err)
	}
	h.live.Store(opts)
	h.setLogLevel(opts)
	return nil
}

func restartError(path, change string) error {
	return fmt.Errorf("%w: %s: %s; restart the node to apply this", ErrConfig, path, change)
}

// restartChange describes a difference that nats-server could apply but Holdfast cannot, because its own
// connections were set up from the old value. It returns "" if there is none.
func (p *plan) restartChange(next *plan) string {
	if p.auth != next.auth {
		return "authorization was turned on or off"
	}
	if change := p.accountChange(next); change != "" {
		return change
	}
	a, b := p.file.opts, next.file.opts
	for _, s := range []struct {
		key  string
		same bool
	}{
		{"listen", p.listen == next.listen},
		{"jetstream.domain", p.file.js.Domain == next.file.js.Domain},
		{"max_payload", a.MaxPayload == b.MaxPayload},
		{"max_control_line", a.MaxControlLine == b.MaxControlLine},
		{"tls (on or off)", (a.TLSConfig == nil) == (b.TLSConfig == nil)},
		{"tls.verify", p.hasLogins() == next.hasLogins() || p.cfg.RouteTLS != nil}, // logins need secured routes
		{"tls.verify_and_map", a.TLSMap == b.TLSMap},
		{"cluster.name", p.file.clusterName() == next.file.clusterName()},
		{"cluster", p.needsExplicitRoutes() == next.needsExplicitRoutes()},
		{"leafnodes", p.leaf == next.leaf && p.sameUplinks(next)},
	} {
		if !s.same {
			return s.key + " changed"
		}
	}
	return ""
}

func (p *plan) accountChange(to *plan) string {
	old, next := p.accounts, to.accounts
	for _, a := range next {
		i := slices.IndexFunc(old, func(o Account) bool { return o.Name == a.Name })
		if i < 0 {
			return fmt.Sprintf("account %q was added", a.Name)
		}
		if o := old[i]; a.JetStream != o.JetStream || a.MaxPayload != o.MaxPayload ||
			p.delegates(a.Name) != to.delegates(a.Name) {
			return fmt.Sprintf("jetstream (on or off), max_payload or the import of $JS.API.INFO of account %q changed",
				a.Name)
		}
	}
	for _, o := range old {
		if !slices.ContainsFunc(next, func(a Account) bool { return a.Name == o.Name }) {
			return fmt.Sprintf("account %q was removed", o.Name)
		}
	}
	return ""
}

// checkConnectionLimits rejects a limit below the number of open connections: nats-server would close random
// ones to meet it, and might pick ours.
func (h *Hub) checkConnectionLimits(next *plan) error {
	if limit := next.file.opts.MaxConn; limit != 0 && max(limit, 0) < h.foreignClients() {
		return restartError(next.file.path, "max_connections is below the number of open connections")
	}
	for name, facts := range next.file.accs {
		acc, err := h.srv.LookupAccount(name)
		if err == nil && facts.maxConns > 0 && facts.maxConns+len(h.peers) < acc.NumConnections() {
			return restartError(next.file.path,
				fmt.Sprintf("max_connections of account %q is below the number of its open connections", name))
		}
	}
	return nil
}
