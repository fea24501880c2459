package hub

import (
	"math"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// deliveryWindow is how many bytes of deliveries may enter the server between two measurements, and slowAbove the
	// backlog at which a connection gets no more. A low max_pending lowers both.
	deliveryWindow, slowAbove = 4 << 20, 2 << 20
	// tightAbove is the backlog of all clients together at which both shrink by tightFactor.
	tightAbove, tightFactor = 64 << 20, 16
	// crawlAbove is the backlog of all clients together at which only one window leaves every crawlEvery, until they
	// have caught up or write_deadline has disconnected them.
	crawlAbove, crawlEvery = 192 << 20, 100 * time.Millisecond
)

// Backlog describes the connections that do not keep up with what the server sends them.
type Backlog struct {
	// Window is how many bytes of deliveries may be sent until the next measurement, and Delay how long to wait first.
	Window int
	Delay  time.Duration
	// Slow are the subscriptions of those connections, by account.
	Slow map[string][]string
}

// pendingShare returns size, or an eighth of max_pending if that is less.
func (h *Hub) pendingShare(size int64) int { return int(min(size, h.opts.MaxPending/8)) }

// ClientBacklog measures the clients and leafnodes of this server. Its cost grows with their number.
func (h *Hub) ClientBacklog() Backlog {
	b := Backlog{Window: h.pendingShare(deliveryWindow), Slow: map[string][]string{}}
	limit, total, largest := h.pendingShare(slowAbove), 0, 0
	h.eachBacklogged(&server.ConnzOptions{}, func(c *server.ConnInfo) {
		total += min(c.Pending, deliveryWindow+slowAbove) // the rest is not from deliveries
		largest = max(largest, c.Pending)
	})
	if total > tightAbove {
		b.Window, limit = b.Window/tightFactor, limit/tightFactor
	}
	if total > crawlAbove {
		b.Delay = crawlEvery
	}
	if largest <= limit {
		return b
	}
	h.eachBacklogged(&server.ConnzOptions{Subscriptions: true, Username: true}, func(c *server.ConnInfo) {
		if c.Pending <= limit {
			return
		}
		account := c.Account
		if account == "" {
			account = globalAccount
		}
		b.Slow[account] = append(b.Slow[account], c.Subs...)
	})
	return b
}

// eachBacklogged calls f for the connections that have bytes waiting, except our client connections.
func (h *Hub) eachBacklogged(opts *server.ConnzOptions, f func(*server.ConnInfo)) {
	opts.Limit = math.MaxInt32
	conns, err := h.srv.Connz(opts)
	if err != nil {
		return // only invalid options fail
	}
	for _, c := range conns.Conns {
		if c.Pending > 0 && !h.own.isClient(c.Cid) {
			f(c)
		}
	}
}

// RouteMeter measures the backlog of the routes. It is not safe for concurrent use.
type RouteMeter struct {
	hub *Hub
	// until holds, for each slow route, how many bytes it must have written to get deliveries again. Waiting for a
	// short queue instead would starve deliveries while other traffic keeps the route busy.
	until map[uint64]int64
}

// NewRouteMeter returns a meter.
func (h *Hub) NewRouteMeter() *RouteMeter { return &RouteMeter{hub: h} }

// Measure returns the subscriptions behind slow routes, of any account, and the bytes sent to each server so far.
func (m *RouteMeter) Measure() (slow []string, sent map[string]int64) {
	limit := m.hub.pendingShare(slowAbove)
	sent = make(map[string]int64)
	until := make(map[uint64]int64)
	for _, r := range m.routes(nil) {
		sent[r.RemoteName] += r.OutBytes
		mark, marked := m.until[r.Rid]
		switch {
		case r.Pending <= limit:
		case !marked:
			until[r.Rid] = r.OutBytes
		case r.OutBytes-int64(r.Pending) < mark:
			until[r.Rid] = mark
		}
	}
	m.until = until
	if len(until) == 0 {
		return nil, sent
	}
	for _, r := range m.routes(&server.RoutezOptions{Subscriptions: true}) {
		if _, marked := until[r.Rid]; marked {
			slow = append(slow, r.Subs...)
		}
	}
	return slow, sent
}

func (m *RouteMeter) routes(opts *server.RoutezOptions) []*server.RouteInfo {
	routes, err := m.hub.srv.Routez(opts)
	if err != nil {
		return nil
	}
	return routes.Routes
}
