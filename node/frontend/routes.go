package frontend

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A routeKeeper connects the hub to those of the other nodes.
type routeKeeper struct {
	cfg     *config.Settings
	log     *zap.Logger
	view    *cluster.View
	hub     *hub.Hub
	secured bool // there is a cluster secret
}

// routesTick is how often the hub's peers are compared with gossip and the registry.
const routesTick = 100 * time.Millisecond

// keepRoutes updates the hub's list of peers until ctx ends.
func (k *routeKeeper) keepRoutes(ctx context.Context) {
	if k.hub.RouteAddr() == "" {
		return
	}
	var applied, failed map[string]string
	task.Every(ctx, routesTick, func() bool {
		peers := k.routeAddrs()
		if maps.Equal(peers, applied) && failed == nil {
			return true
		}
		err := k.hub.SetPeers(peers) //nolint:contextcheck // dialing ends with the hub
		if err == nil {
			applied, failed = peers, nil
		} else if (failed == nil || !maps.Equal(peers, failed)) && ctx.Err() == nil {
			failed = peers
			k.log.Warn("cannot update the routes; retrying", zap.Any("peers", peers), zap.Error(err))
		}
		return true
	})
}

// routeAddrs returns the route addresses of the other nodes by node id.
//
// Registered nodes count even if gossip reports them failed, so that routes return as soon as a partition
// heals. Without a secret nothing proves that the server at a failed node's address is still that node, so
// only gossip counts, if there is gossip.
func (k *routeKeeper) routeAddrs() map[string]string {
	peers := make(map[string]string)
	if k.secured && k.view.Host.ClusterID() == "" {
		return peers
	}
	if k.secured || len(k.cfg.FixedPeers) > 0 {
		k.view.Meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
			var row replication.NodeRow
			if json.Unmarshal(r.Value, &row) == nil && row.Route != "" {
				peers[row.ID] = row.Route
			}
			return true
		})
	}
	for _, m := range k.view.Peers.Members() {
		if m.Status == discovery.Alive && m.Tags.RouteAddr != "" {
			peers[m.NodeID] = m.Tags.RouteAddr
		}
	}
	delete(peers, k.cfg.NodeID)
	return peers
}

// RepliesWithoutLeader implements ports.Cluster: of the nodes that share a request through their
// routes, the one with the lowest ID replies.
func (k *routeKeeper) RepliesWithoutLeader() bool {
	routes, _ := k.hub.RouteNames() // without them, this node replies
	peers := k.routeAddrs()
	return !slices.ContainsFunc(routes, func(name string) bool { return name < k.cfg.NodeID && peers[name] != "" })
}
