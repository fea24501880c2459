package node

import (
	"cmp"
	"context"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication/membership"
)

// FeatureLevel is the feature level of the cluster, as far as this node has heard; 0 before it belongs to one.
func (n *Node) FeatureLevel() int { return n.view.Level() }

// watchLevel ends this node when its cluster, or the one that it wants to join, is beyond it, or has another number
// of groups, and tells the others in gossip what the level is.
func (n *Node) watchLevel(ctx context.Context) {
	told := 0
	task.Every(ctx, cluster.MembershipTick, func() bool {
		level := n.view.Level()
		if n.gossip != nil && level > told {
			if err := n.setTags(func(t *discovery.Tags) { t.Level = level }); err == nil {
				told = level
			}
		}
		for _, m := range n.peers.Members() {
			if m.Status == discovery.Alive {
				level = max(level, m.Tags.Level)
			}
		}
		if err := cmp.Or(n.cfg.CheckLevel(level), n.cfg.CheckGroups(n.view.ClusterRow().Groups)); err != nil {
			n.onFatal(err)
			return false
		}
		return true
	})
}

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
	return !n.scaling.wasReady.Load() && n.view.LevelIsRising()
}
