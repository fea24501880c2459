package hub

import (
	"crypto/tls"
	"net"
	"strconv"
)

// ListenAddr is the address of the client listener, which may be unspecified (0.0.0.0), with the port in use.
func (h *Hub) ListenAddr() string { return net.JoinHostPort(h.opts.Host, strconv.Itoa(h.opts.Port)) }

// AcceptsAnonymous reports whether, as of the last reload, a client needs neither credentials nor a certificate.
func (h *Hub) AcceptsAnonymous() bool { return h.currentPlan().acceptsAnonymous() }

// AuthenticatesClients reports whether, as of the last reload, some streams may be out of an anonymous client's reach.
// That includes a file with no_auth_user, whose user need not have access to everything.
func (h *Hub) AuthenticatesClients() bool { return !h.currentPlan().anonymousByDefault() }

// currentPlan returns the plan in force. It waits for a reload in progress, so it never lags behind nats-server.
func (h *Hub) currentPlan() *plan {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.current
}

func (p *plan) acceptsAnonymous() bool {
	o := p.file.opts
	needsCertificate := verifiesPeers(o.TLSConfig) && !o.AllowNonTLS
	return !needsCertificate && p.hasAnonymousUser()
}

// hasAnonymousUser reports whether a connection without credentials gets an account, once it has passed TLS.
func (p *plan) hasAnonymousUser() bool {
	return !p.auth || p.file.opts.NoAuthUser != "" || p.hasOnlySystemUsers()
}

// hasOnlySystemUsers reports whether at most the system account has users. nats-server then lets the others into $G.
func (p *plan) hasOnlySystemUsers() bool {
	return !has(p.file.raw, "authorization") && len(p.accounts) == 1 && p.accounts[0].Name == globalAccount
}

// hasLogins reports whether some access needs credentials or a certificate.
func (p *plan) hasLogins() bool { return p.auth || !p.acceptsAnonymous() }

func verifiesPeers(c *tls.Config) bool {
	return c != nil && c.ClientAuth == tls.RequireAndVerifyClientCert
}
