package hub

import (
	"context"
	"fmt"
	"net"
	"time"
)

// LeafAccess is how a link connects in one account.
type LeafAccess struct {
	// Dial opens a connection to the leafnode listener. TLS, where the user's listener wants it, is done by
	// it: the caller speaks the leafnode protocol from the INFO line on.
	Dial func(ctx context.Context) (net.Conn, error)
	// User and Password are for the CONNECT; empty where no credentials are needed.
	User, Password string
	// MaxPayload is the largest message in bytes, header included: the smaller of server's and account's
	// limit.
	MaxPayload int
	// MaxControlLine is the longest protocol line the listener takes, in bytes.
	MaxControlLine int
	// UplinkMaxPayload returns the largest message that may be sent now, at most MaxPayload. It is nil without an uplink.
	UplinkMaxPayload func() int
	// Exempt is like ClientAccess.Exempt.
	Exempt func(id uint64) error
}

// ClientAccess is how our own client connection connects in one account.
type ClientAccess struct {
	// Dial opens a connection: TCP over loopback, or in-process if the listener has TLS or is full. The INFO line is the
	// first thing to read.
	Dial func(ctx context.Context) (net.Conn, error)
	// User and Password are for the CONNECT; empty where no credentials are needed.
	User, Password string
	// Exempt lifts the limits meant for clients from a connection. Call it after each handshake, with the client_id
	// of the server's INFO.
	Exempt func(id uint64) error
}

// Client returns how our own client connection connects in the account, for a speaker of the client protocol.
func (h *Hub) Client(account string) (ClientAccess, error) {
	l, ok := h.plan.clients[account]
	if !ok {
		return ClientAccess{}, fmt.Errorf("%w: %q", ErrNoAccount, account)
	}
	dial := func(ctx context.Context) (net.Conn, error) {
		if h.opts.TLSConfig != nil || h.listener.full.Load() {
			return h.dialInProcess(ctx, l.user)
		}
		var d net.Dialer
		conn, err := d.DialContext(ctx, "tcp", h.ClientAddr())
		if err == nil {
			h.gate.pass(conn)
		}
		return conn, err
	}
	return ClientAccess{
		Dial: func(ctx context.Context) (net.Conn, error) { return h.enter(ctx, account, dial) },
		User: l.user, Password: l.password,
		Exempt: func(id uint64) error { return h.exemptClient(account, id) },
	}, nil
}

// Leaf returns how a link connects in the account.
func (h *Hub) Leaf(account string) (LeafAccess, error) {
	l, ok := h.plan.leafs[account]
	if !ok {
		return LeafAccess{}, fmt.Errorf("%w: %q", ErrNoAccount, account)
	}
	limit := h.MaxPayload()
	for _, a := range h.plan.accounts {
		if a.Name == account && a.MaxPayload > 0 {
			limit = min(limit, a.MaxPayload)
		}
	}
	return LeafAccess{
		Dial: func(ctx context.Context) (net.Conn, error) { return h.dialLeaf(ctx, l.user) },
		User: l.user, Password: l.password,
		MaxPayload: limit, MaxControlLine: h.MaxControlLine(), UplinkMaxPayload: h.uplinkLimit(account, limit),
		Exempt: func(id uint64) error { return h.exemptLink(account, id) },
	}, nil
}

func (h *Hub) dialLeaf(ctx context.Context, user string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", h.leafAddr())
	if err != nil {
		return nil, fmt.Errorf("hub: dial leafnode listener: %w", err)
	}
	listener := &h.live.Load().LeafNode
	if listener.TLSConfig == nil {
		return conn, nil
	}
	return h.plan.key.secure(ctx, conn, user, listener.TLSHandshakeFirst)
}

// dialInProcess connects to a server whose client listener has TLS. nats-server exempts such a connection from TLS,
// but not from the checks of a client's certificate.
func (h *Hub) dialInProcess(ctx context.Context, user string) (net.Conn, error) {
	conn, err := h.srv.InProcessConn()
	if err != nil {
		return nil, err
	}
	switch o := h.live.Load(); {
	case o.TLSHandshakeFirst && o.TLSHandshakeFirstFallback > maxGreetingDelay:
		return h.plan.key.secureFirst(ctx, conn, user)
	case o.TLSMap || o.TLSPinnedCerts != nil:
		return h.plan.key.secure(ctx, conn, user, false)
	}
	return conn, nil
}

// maxGreetingDelay is the longest fallback of handshake_first that an in-process connection waits out. That spares it
// the encryption, and a handshake could lose the race against a short fallback. Without one, nats-server uses 50 ms.
const maxGreetingDelay = 250 * time.Millisecond
