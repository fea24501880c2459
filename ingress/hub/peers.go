package hub

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"go.uber.org/zap"
)

const (
	// peerPoll is the mean pause between two checks of the route to a peer.
	peerPoll = 500 * time.Millisecond
	// rejectedPause is added after a peer was reached but rejected.
	rejectedPause = 2 * time.Second

	// A route whose other end vanished without closing it is dropped after routePings unanswered pings. Until
	// then TCP retransmits at growing intervals, which would delay the route long after the network is back.
	routePingInterval = time.Second
	routePings        = 4
)

// peer is a node that the hub keeps a route to.
type peer struct {
	addr   string
	cancel context.CancelFunc
}

// SetPeers replaces the nodes that the hub keeps a route to: server name to route address, host:port. A peer is
// dialed whenever its route is down. A removed peer is no longer dialed, and its route stays until it fails.
// Unlike SetRoutes this does not disturb clients; the package comment lists the exceptions.
func (h *Hub) SetPeers(peers map[string]string) error {
	for _, addr := range peers {
		if _, err := parseAddr("route", addr); err != nil {
			return err
		}
	}
	if !h.plan.routing {
		return ErrNoRoutes
	}
	if h.plan.needsExplicitRoutes() {
		if err := h.SetRoutes(slices.Collect(maps.Values(peers))); err != nil {
			return err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopped {
		return ErrStopped
	}
	for name, p := range h.peers {
		if peers[name] != p.addr {
			p.cancel()
			delete(h.peers, name)
		}
	}
	for name, addr := range peers {
		if _, ok := h.peers[name]; !ok && name != h.plan.cfg.nodeID(h.ServerName()) {
			ctx, cancel := context.WithCancel(h.ctx)
			h.peers[name] = peer{addr, cancel}
			h.wg.Go(func() { h.keepRoute(ctx, name, addr) })
		}
	}
	h.setPeerCount(len(h.peers))
	return nil
}

// needsExplicitRoutes reports whether the file has route settings that introduce cannot work with.
func (p *plan) needsExplicitRoutes() bool {
	o := p.file.opts
	return o.Cluster.TLSConfig != nil || isBcrypt(o.Cluster.Password) || o.Cluster.PoolSize < 0 || o.NoSystemAccount
}

// keepRoute connects to a peer whenever its route is down, until ctx ends. It logs changes only.
func (h *Hub) keepRoute(ctx context.Context, name, addr string) {
	log := h.log.With(zap.String("node", name), zap.String("address", addr))
	var last string
	report := func(write func(string, ...zap.Field), state string, err error) {
		if state != last && ctx.Err() == nil {
			last = state
			write(state, zap.Error(err))
		}
	}
	for {
		pause := peerPoll/2 + rand.N(peerPoll) //nolint:gosec // jitter, so that two nodes rarely dial at once
		if up, _ := h.Route(name); up {
			report(log.Info, "route is up", nil)
		} else if err := h.connect(ctx, name, addr); err != nil {
			switch dial, ok := errors.AsType[*net.OpError](err); {
			case ok && dial.Op == "dial":
				report(log.Info, "route is down; dialing until the node returns or is removed", err)
			case h.plan.cfg.RouteTLS != nil && h.plan.cfg.OnRouteRejected != nil && errors.Is(err, errHandshake):
				if ctx.Err() == nil && h.rejected(addr, err) {
					pause += rejectedPause
				}
			default:
				report(log.Warn, "route was rejected; retrying", err)
				pause += rejectedPause
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

func (h *Hub) connect(ctx context.Context, name, addr string) error {
	if h.plan.needsExplicitRoutes() {
		return nil // nats-server dials
	}
	// nats-server retries a rejected route without a pause, so it is only given a peer that accepts us.
	if err := h.probe(ctx, name, addr); err != nil {
		return err
	}
	if up, _ := h.Route(name); up {
		return nil
	}
	if err := h.introduce(ctx, addr); err != nil {
		return fmt.Errorf("own route listener: %v", err) //nolint:errorlint // must not count against the peer
	}
	return nil
}

// Route reports whether all connections of the route to the named server are established, and how many
// subscriptions that server has announced on them, other than on the system account's own connection.
func (h *Hub) Route(name string) (up bool, subscriptions int) {
	rz, err := h.srv.Routez(nil)
	if err != nil {
		return false, 0
	}
	cluster := &h.live.Load().Cluster
	want := max(cluster.PoolSize, 1) + len(cluster.PinnedAccounts)
	system := h.srv.SystemAccount()
	byID := map[string]int{} // the route to an earlier process of that name may not have timed out yet
	for _, r := range rz.Routes {
		if h.plan.cfg.nodeID(r.RemoteName) == name {
			byID[r.RemoteID]++
			up = up || byID[r.RemoteID] >= want
			if r.Account != system.GetName() {
				subscriptions += int(r.NumSubs)
			}
		}
	}
	return up, subscriptions
}

// routeDefaults sets what the configuration file leaves open.
func routeDefaults(o *server.Options) {
	if o.Cluster.PingInterval == 0 {
		o.Cluster.PingInterval = routePingInterval
	}
	if o.Cluster.MaxPingsOut == 0 {
		o.Cluster.MaxPingsOut = routePings
	}
	if o.ReconnectErrorReports == 0 {
		o.ReconnectErrorReports = server.DEFAULT_CONNECT_ERROR_REPORTS // hourly instead of every second
	}
}
