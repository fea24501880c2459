package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// FeatureLevel is the feature level of the cluster, as far as this node has heard; 0 before it belongs to one.
func (n *Node) FeatureLevel() int { return n.level() }

// level is the cluster's feature level, as far as this node's replica of group 0 has it; 0 without one.
func (n *Node) level() int { return n.clusterRow().Feature }

// clusterRow is what this node's replica of group 0 says of the cluster; empty without one.
func (n *Node) clusterRow() replication.ClusterRow {
	row, _, err := replication.Row[replication.ClusterRow](n.host.Meta(), replication.ClusterKey)
	if err != nil {
		return replication.ClusterRow{}
	}
	return row
}

// canDo is what a member says that it can do; a version that says nothing can do the first level.
func canDo(m *discovery.Member) int { return max(1, m.Tags.Feature) }

// watchLevel ends this node when its cluster, or the one that it wants to join, is beyond it, or has another number
// of groups, and tells the others in gossip what the level is.
func (n *Node) watchLevel(ctx context.Context) {
	told := 0
	task.Every(ctx, membershipTick, func() bool {
		level := n.level()
		if n.gossip != nil && level > told {
			if err := n.setTags(func(t *discovery.Tags) { t.Level = level }); err == nil {
				told = level
			}
		}
		for _, m := range n.peers() {
			if m.Status == discovery.Alive {
				level = max(level, m.Tags.Level)
			}
		}
		if err := cmp.Or(n.cfg.CheckLevel(level), n.cfg.CheckGroups(n.clusterRow().Groups)); err != nil {
			n.onFatal(err)
			return false
		}
		return true
	})
}

// admissible leaves out nodes that are not in the cluster and could not do its level.
func (n *Node) admissible(nodes []membership.Node, in membership.Desired) []membership.Node {
	level := n.level()
	for _, m := range n.peers() {
		if m.Status != discovery.Alive || canDo(&m) >= level || in.Has(m.NodeID) {
			continue
		}
		n.log.Warn("not adding a node: it does not support the cluster's feature level",
			zap.String("node", m.NodeID), zap.Int("can", canDo(&m)), zap.Int("level", level))
		nodes = slices.DeleteFunc(nodes, func(o membership.Node) bool { return o.ID == m.NodeID })
	}
	return nodes
}

// supportedLevel returns the highest level that every member supports, or 0 if a member's level is not known, and
// the versions of the rows that this depends on.
func (n *Node) supportedLevel() (int, []record.MetaCond) {
	in, version := n.desired()
	if len(in.Voters) == 0 {
		return 0, nil
	}
	lowest, conds := n.cfg.MaxFeatureLevel(), []record.MetaCond{{Key: membershipKey, Version: version}}
	for _, id := range slices.Concat(in.Voters, in.Followers) {
		if id == n.cfg.NodeID {
			continue
		}
		node, found, err := replication.Row[replication.NodeRow](n.host.Meta(), replication.NodeKey(id))
		switch {
		case err != nil:
			return 0, nil
		case found.Version == 0:
			lowest = min(lowest, n.gossipedLevel(id))
		default:
			lowest = min(lowest, max(1, node.Feature))
			conds = append(conds, record.MetaCond{Key: replication.NodeKey(id), Version: found.Version})
		}
	}
	return lowest, conds
}

// gossipedLevel returns the level that a live node announces in gossip, or 0.
func (n *Node) gossipedLevel(id string) int {
	for _, m := range n.peers() {
		if m.NodeID == id && m.Status == discovery.Alive {
			return canDo(&m)
		}
	}
	return 0
}

// awaitsLevel reports whether this node is starting and the cluster's level is about to rise. The node is not ready
// until it has risen, so that a first request can use every feature. A later rise does not affect readiness.
func (n *Node) awaitsLevel() bool {
	if n.scaling.wasReady.Load() {
		return false
	}
	supported, _ := n.supportedLevel()
	level := n.level()
	return level != 0 && supported > level
}

// raiseNow is raise for the events that may allow a higher level. If it fails, the leader of group 0 tries again.
func (n *Node) raiseNow(ctx context.Context) {
	if err := n.raise(ctx); err != nil {
		n.log.Debug("feature level not raised yet", zap.Error(err))
	}
}

// raise raises the cluster's level to what every member can do. Any node may call it.
func (n *Node) raise(ctx context.Context) error {
	row, at, err := replication.Row[replication.ClusterRow](n.host.Meta(), replication.ClusterKey)
	if err != nil || at.Version == 0 {
		return err
	}
	lowest, conds := n.supportedLevel()
	if lowest <= row.Feature {
		return nil
	}
	row.Feature = lowest
	value, err := json.Marshal(row)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	err = n.meta.Write(ctx, append(conds, record.MetaCond{Key: replication.ClusterKey, Version: at.Version}),
		[]record.MetaWrite{{Key: replication.ClusterKey, Value: value}})
	if err == nil {
		n.log.Info("raising the cluster's feature level: every member supports it", zap.Int("level", lowest))
	}
	if errors.Is(err, record.ErrConflict) {
		return nil // somebody else did
	}
	return err
}
