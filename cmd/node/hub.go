package node

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/secret"
	"github.com/holdfast-mq/holdfast/ingress/hub"
)

const (
	// lameDuckGrace is how long the clients of a stopping node stay connected after they were told, so that
	// replies from other nodes reach them.
	lameDuckGrace = 500 * time.Millisecond
	// lameDuckSpread is the time over which they are then disconnected.
	lameDuckSpread = 100 * time.Millisecond
)

func (n *Node) startHub(ctx context.Context) error {
	cfg := hub.Config{
		ServerName: n.cfg.NodeID, Listen: n.cfg.Listen, ConfigFile: n.cfg.NATSConfig,
		DefaultHost: n.cfg.Bind, AdvertiseHost: n.cfg.Advertise,
		ClusterName: n.clusterName(), RouteListen: n.routeListen(), RouteAdvertise: n.cfg.RouteAdvertise,
		Log: n.log.Named("nats"), OnFatal: n.onFatal,
		HoldClients: n.host.ClusterID() != "", // only a restarted node has clients that are waiting to reconnect
		LameDuck:    lameDuckGrace + lameDuckSpread, LameDuckGrace: lameDuckGrace,
	}
	if n.keyring != nil {
		cfg.RouteTLS, cfg.ClusterID, cfg.OnRouteRejected = n.keyring.TLS(secret.Routes), n.host.ClusterID, n.routeRejected
	}
	h, err := hub.Start(ctx, cfg)
	if err != nil {
		return err
	}
	n.hub = h
	n.host.Transport().Handle(callServing, n.onServing)
	n.wg.Go(func() { n.keepRoutes(n.ctx) })
	if cfg.HoldClients {
		n.wg.Go(func() { n.admitClients(n.ctx) })
	}
	return nil
}

// stopHub tells the clients of a planned stop, and ends the hub. The node's own replies were sent before.
func (n *Node) stopHub(ctx context.Context) {
	if ctx.Err() == nil {
		if routes, _ := n.hub.RouteNames(); len(routes) > 0 {
			_ = n.hub.Drain(ctx) // if ctx ends, it closes the remaining clients at once
			return
		}
		n.hub.AnnounceStop() // without a route, no reply can still arrive
	}
	n.hub.Stop()
}

// clusterName names the route cluster: all nodes of one use the same.
func (n *Node) clusterName() string {
	if n.routeListen() == "" {
		return ""
	}
	return "holdfast"
}

// routeListen is the route address, if this node may have peers.
func (n *Node) routeListen() string { return n.cfg.RouteListen }
