package node

import (
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication/membership"
)

// FeatureLevel is the feature level of the cluster, as far as this node has heard; 0 before it belongs to one.
func (n *Node) FeatureLevel() int { return n.view.Level() }

// admissible leaves out nodes that are not in the cluster and could not do its level.
func (n *Node) admissible(nodes []membership.Node, in membership.Desired) []membership.Node {
	level := n.view.Level()
	for _, m := range n.peers.Members() {
		if m.Status != discovery.Alive || cluster.MaxLevel(&m) >= level || in.Has(m.NodeID) {
			continue
		}
		n.log.Warn("not adding a node: it does not support the cluster's feature level",
			zap.String("node", m.NodeID), zap.Int("can", cluster.MaxLevel(&m)), zap.Int("level", level))
		nodes = slices.DeleteFunc(nodes, func(o membership.Node) bool { return o.ID == m.NodeID })
	}
	return nodes
}

// awaitsLevel reports whether this node is starting and the cluster's level is about to rise. The node is not ready
// until it has risen, so that a first request can use every feature. A later rise does not affect readiness.
func (n *Node) awaitsLevel() bool {
	return !n.wasReady.Load() && n.view.LevelIsRising()
}
