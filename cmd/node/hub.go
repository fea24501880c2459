package node

import (
	"context"
	"time"

	"go.uber.org/zap"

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

// hubConfig returns the part of the hub's configuration that follows from the settings alone. keyring is nil
// without a cluster secret.
func (c *Config) hubConfig(log *zap.Logger, keyring *secret.Keyring) hub.Config {
	uplinks, _ := c.leafURLs() // validated
	cfg := hub.Config{
		UplinkURLs: uplinks, UplinkCredentials: c.NATSCreds, UplinkMaxPayload: c.NATSMaxPayload, Domain: c.JSDomain,
		ServerName: c.NodeID, NodeID: nodeIDOf, Listen: c.Listen, ConfigFile: c.NATSConfig,
		DefaultHost: c.Bind, AdvertiseHost: c.Advertise,
		RouteListen: c.RouteListen, RouteAdvertise: c.RouteAdvertise,
		Log:      log.Named("nats"),
		LameDuck: lameDuckGrace + lameDuckSpread, LameDuckGrace: lameDuckGrace,
		DefaultClusterName: "holdfast",
	}
	if keyring != nil {
		cfg.RouteTLS = keyring.TLS(secret.Routes)
	}
	return cfg
}

func (n *Node) startHub(ctx context.Context) error {
	cfg := n.cfg.hubConfig(n.log, n.keyring)
	cfg.OnFatal, cfg.RouteBacklog = n.onFatal, n.cfg.memoryBudget()/routeBacklogShare
	cfg.HoldClients = n.host.ClusterID() != "" // only a restarted node has clients that are waiting to reconnect
	if n.keyring != nil {
		cfg.ClusterID, cfg.OnRouteRejected = n.host.ClusterID, n.routeRejected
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
