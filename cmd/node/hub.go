package node

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/ingress/hub"
)

func (n *Node) startHub(ctx context.Context) error {
	cfg := n.cfg.HubConfig(n.log, n.auth.Keyring)
	cfg.OnFatal, cfg.RouteBacklog = n.state.Fail, n.cfg.MemoryBudget()/routeBacklogShare
	cfg.HoldClients = n.host.ClusterID() != "" // only a restarted node has clients that are waiting to reconnect
	if n.auth.Keyring != nil {
		cfg.ClusterID, cfg.OnRouteRejected = n.host.ClusterID, n.auth.RouteRejected
	}
	h, err := hub.Start(ctx, cfg)
	if err != nil {
		return err
	}
	n.hub = h
	n.host.Transport().Handle(cluster.CallServing, n.onServing)
	n.tasks.Go(n.keepRoutes)
	if cfg.HoldClients {
		n.tasks.Go(n.admitClients)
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

// routeBacklogShare is the ratio of the memory to the requests from other nodes that may wait in the hub.
const routeBacklogShare = 10
