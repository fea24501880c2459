package node

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/hub"
)

func (n *Node) startHub(ctx context.Context) error {
	h, err := hub.Start(ctx, hub.Config{
		ServerName: n.cfg.NodeID, Listen: n.cfg.Listen, ConfigFile: n.cfg.NATSConfig,
		DefaultHost: n.cfg.Bind, AdvertiseHost: n.cfg.Advertise,
		ClusterName: n.clusterName(), RouteListen: n.routeListen(), RouteAdvertise: n.cfg.RouteAdvertise,
		Log: n.log.Named("nats"), OnFatal: n.onFatal,
	})
	if err != nil {
		return err
	}
	n.hub = h
	return nil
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
