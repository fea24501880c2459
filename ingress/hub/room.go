package hub

import (
	"context"
	"math"
	"net"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"go.uber.org/zap"
)

// room keeps Holdfast's connections from counting against max_connections and max_leafnodes. An account's limits
// apply to the whole cluster, so they grow with the number of nodes.
type room struct {
	mu       sync.Mutex
	limits   map[string]accountLimits // as in the rendered file, which has room for one connection and one link
	peers    int
	entering map[string]bool // accounts whose client connection is in its handshake
}

// raised adds the other nodes' connections. nats-server counts the local link as a connection too.
func (r *room) raised(l accountLimits) accountLimits {
	if l.conns != noLimit {
		l.conns = min(l.conns+r.peers+1, math.MaxInt32)
	}
	if l.leafs != noLimit {
		l.leafs = min(l.leafs+r.peers, math.MaxInt32)
	}
	return l
}

// prepareRoom raises the limits in options that nats-server has not seen yet, and returns the accounts' old ones.
func (h *Hub) prepareRoom(opts *server.Options) map[string]accountLimits {
	if opts.MaxConn != 0 { // a negative value admits nobody
		opts.MaxConn = max(opts.MaxConn, 0) + len(h.plan.accounts)
	}
	h.room.mu.Lock()
	defer h.room.mu.Unlock()
	limits := make(map[string]accountLimits)
	for _, a := range opts.Accounts {
		_, served := h.plan.clients[a.Name]
		if l := limitsOf(a); served && l != (accountLimits{noLimit, noLimit}) {
			limits[a.Name] = l
			h.setLimits(a, h.room.raised(l))
		}
	}
	return limits
}

// useRoom records the result of prepareRoom once its options are in force.
func (h *Hub) useRoom(limits map[string]accountLimits) {
	h.changeRoom(func(r *room) { r.limits = limits })
}

func (h *Hub) setPeerCount(n int) { h.changeRoom(func(r *room) { r.peers = n }) }

// setEntering suspends the account's max_connections for our handshake. If clients took our place meanwhile,
// nats-server later disconnects the newest ones.
func (h *Hub) setEntering(account string, entering bool) { //nolint:revive // flag-parameter: it is the value
	h.changeRoom(func(r *room) {
		if r.entering == nil {
			r.entering = make(map[string]bool)
		}
		r.entering[account] = entering
	})
}

func (h *Hub) changeRoom(change func(*room)) {
	r := &h.room
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r)
	for name, l := range r.limits {
		l = r.raised(l)
		if r.entering[name] {
			l.conns = noLimit
		}
		if a, err := h.srv.LookupAccount(name); err == nil {
			h.setLimits(a, l)
		}
	}
}

func (h *Hub) setLimits(a *server.Account, l accountLimits) {
	if err := setLimits(a, l); err != nil {
		h.log.Warn("Holdfast's connections count against the account's limits",
			zap.String("account", a.Name), zap.Error(err))
	}
}

// enter opens the client connection of an account, whatever the number of clients.
func (h *Hub) enter(
	ctx context.Context, account string, dial func(context.Context) (net.Conn, error),
) (net.Conn, error) {
	h.evictIfFull()
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	h.setEntering(account, true)
	return &meteredConn{Conn: conn, hub: h, account: account}, nil
}

// evictIfFull disconnects the newest client if the server is at max_connections. That client got in only because one
// of our connections was missing.
func (h *Hub) evictIfFull() {
	if h.srv.NumClients() < h.live.Load().MaxConn {
		return
	}
	clients, err := h.srv.Connz(&server.ConnzOptions{Sort: server.ByUptime, Limit: len(h.plan.accounts) + 1})
	if err != nil {
		return
	}
	for _, c := range clients.Conns {
		if !h.own.isClient(c.Cid) {
			h.log.Warn("disconnecting the newest client: it exceeds max_connections", zap.String("address", c.IP))
			_ = h.srv.DisconnectClientByID(c.Cid) // fails if it has left
			return
		}
	}
}

// foreignClients is the number of clients other than our own connections.
func (h *Hub) foreignClients() int {
	h.own.mu.Lock()
	defer h.own.mu.Unlock()
	n := h.srv.NumClients()
	for _, c := range h.own.clients {
		if h.srv.GetClient(c.id) != nil {
			n--
		}
	}
	return n
}
