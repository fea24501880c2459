package node

import (
	"context"
	"encoding/json"
	"maps"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// routesTick is how often the hub's peers are compared with gossip and the registry.
const routesTick = 100 * time.Millisecond

// Routes returns the node ids whose hubs this node's hub is connected to.
func (n *Node) Routes() ([]string, error) { return n.hub.RouteNames() }

// keepRoutes tells the hub which nodes to keep a route to, until ctx ends.
func (n *Node) keepRoutes(ctx context.Context) {
	if n.hub.RouteAddr() == "" {
		return
	}
	var applied, failed map[string]string
	task.Every(ctx, routesTick, func() bool {
		peers := n.routePeers()
		if maps.Equal(peers, applied) && failed == nil {
			return true
		}
		err := n.hub.SetPeers(peers) //nolint:contextcheck // dialing ends with the hub
		if err == nil {
			applied, failed = peers, nil
		} else if (failed == nil || !maps.Equal(peers, failed)) && ctx.Err() == nil {
			failed = peers
			n.log.Warn("cannot update the routes; retrying", zap.Any("peers", peers), zap.Error(err))
		}
		return true
	})
}

// routePeers returns the route addresses of the other nodes by node id.
//
// Registered nodes count even if gossip reports them failed, so that routes return as soon as a partition
// heals. Without a secret nothing proves that the server at a failed node's address is still that node, so
// only gossip counts, if there is gossip.
func (n *Node) routePeers() map[string]string {
	peers := make(map[string]string)
	if n.auth.Keyring != nil && n.host.ClusterID() == "" {
		return peers
	}
	if n.auth.Keyring != nil || len(n.cfg.FixedPeers) > 0 {
		n.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
			var row replication.NodeRow
			if json.Unmarshal(r.Value, &row) == nil && row.Route != "" {
				peers[row.ID] = row.Route
			}
			return true
		})
	}
	for _, m := range n.peers.Members() {
		if m.Status == discovery.Alive && m.Tags.RouteAddr != "" {
			peers[m.NodeID] = m.Tags.RouteAddr
		}
	}
	delete(peers, n.cfg.NodeID)
	return peers
}
