package hub

import (
	"crypto/tls"
	"net"
	"strconv"
)

// ListenAddr is the address of the client listener, which may be unspecified (0.0.0.0), with the port in use.
func (h *Hub) ListenAddr() string { return net.JoinHostPort(h.opts.Host, strconv.Itoa(h.opts.Port)) }

// AcceptsAnonymous reports whether, as configured at start, a client needs neither credentials nor a certificate.
func (h *Hub) AcceptsAnonymous() bool {
	o := h.plan.file.opts
	if o.TLSConfig != nil && o.TLSConfig.ClientAuth == tls.RequireAndVerifyClientCert && !o.AllowNonTLS {
		return false
	}
	// If only the system account has users, nats-server lets everybody else into $G.
	onlySystem := !has(h.plan.file.raw, "authorization") &&
		len(h.plan.accounts) == 1 && h.plan.accounts[0].Name == globalAccount
	return !h.plan.auth || o.NoAuthUser != "" || onlySystem
}
