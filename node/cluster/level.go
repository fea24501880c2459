package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Level returns the cluster's feature level according to the local metadata replica, or 0.
// A level never falls, and never rises above that of a member, so the row is read only while this node accepts a higher one.
func (v *View) Level() int {
	if v.highest.Load() {
		return v.cfg.MaxFeatureLevel()
	}
	level := v.ClusterRow().Feature
	if level == v.cfg.MaxFeatureLevel() {
		v.highest.Store(true)
	}
	return level
}

// ClusterRow returns the cluster's row from the local metadata replica, or a zero row.
func (v *View) ClusterRow() replication.ClusterRow {
	row, _, err := replication.Row[replication.ClusterRow](v.Host.Meta(), replication.ClusterKey)
	if err != nil {
		return replication.ClusterRow{}
	}
	return row
}

// supportedLevel returns the highest level that every member supports, or 0 if a member's level is not known, and
// the versions of the rows that this depends on.
func (v *View) supportedLevel() (int, []record.MetaCond) {
	in, version := v.Desired()
	if len(in.Voters) == 0 {
		return 0, nil
	}
	lowest, conds := v.cfg.MaxFeatureLevel(), []record.MetaCond{{Key: MembershipKey, Version: version}}
	for _, id := range slices.Concat(in.Voters, in.Followers) {
		if id == v.cfg.NodeID {
			continue
		}
		node, found, err := replication.Row[replication.NodeRow](v.Host.Meta(), replication.NodeKey(id))
		switch {
		case err != nil:
			return 0, nil
		case found.Version == 0:
			lowest = min(lowest, v.gossipedLevel(id))
		default:
			lowest = min(lowest, max(1, node.Feature))
			conds = append(conds, record.MetaCond{Key: replication.NodeKey(id), Version: found.Version})
		}
	}
	return lowest, conds
}

// gossipedLevel returns the level that a live node announces in gossip, or 0.
func (v *View) gossipedLevel(id string) int {
	for _, m := range v.Peers.Members() {
		if m.NodeID == id && m.Status == discovery.Alive {
			return MaxLevel(&m)
		}
	}
	return 0
}

// LevelIsRising reports whether every member supports a higher level than the cluster has.
func (v *View) LevelIsRising() bool {
	supported, _ := v.supportedLevel()
	level := v.Level()
	return level != 0 && supported > level
}

// TryRaiseLevel calls RaiseLevel and only logs a failure, because the metadata leader retries.
func (v *View) TryRaiseLevel(ctx context.Context) {
	if err := v.RaiseLevel(ctx); err != nil {
		v.log.Debug("feature level not raised yet", zap.Error(err))
	}
}

// RaiseLevel raises the cluster's level to the highest that every member supports. Any node may call it.
func (v *View) RaiseLevel(ctx context.Context) error {
	row, at, err := replication.Row[replication.ClusterRow](v.Host.Meta(), replication.ClusterKey)
	if err != nil || at.Version == 0 {
		return err
	}
	lowest, conds := v.supportedLevel()
	if lowest <= row.Feature {
		return nil
	}
	row.Feature = lowest
	value, err := json.Marshal(row)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ChangeTimeout)
	defer cancel()
	err = v.Meta.Write(ctx, append(conds, record.MetaCond{Key: replication.ClusterKey, Version: at.Version}),
		[]record.MetaWrite{{Key: replication.ClusterKey, Value: value}})
	if err == nil {
		v.log.Info("raising the cluster's feature level: every member supports it", zap.Int("feature_level", lowest))
	}
	if errors.Is(err, record.ErrConflict) {
		return nil // another node has raised it
	}
	return err
}

// MaxLevel returns the highest level that a member announces. A version that announces none supports level 1.
func MaxLevel(m *discovery.Member) int { return max(1, m.Tags.Feature) }
