package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/cluster/bootstrap"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
)

// A seedless node that has lost its data cannot find its cluster, so the members find it. They dial it every second, which
// keeps it from a bootstrap, and invite it into gossip. If their first dial comes too late, the node fails.

// inviteSeedless dials the seedless nodes, and invites those that have no cluster.
func (m *Member) inviteSeedless(ctx context.Context) {
	if m.peers.Gossip() == nil {
		return
	}
	task.Every(ctx, dialTick, func() bool {
		nodes := m.view.SeedlessNodes()
		for id := range nodes {
			raft, serf := nodes[id].Raft, nodes[id].Serf
			if id == m.cfg.NodeID || m.view.Leaving(id) || m.isAddressOfAnother(id, raft) {
				continue
			}
			m.peers.Remember(id, raft)
			clusterID, err := m.view.Ask(ctx, id, cluster.CallCluster, nil)
			if err != nil || len(clusterID) > 0 {
				continue
			}
			if err := m.peers.Gossip().Invite(serf); err != nil {
				m.log.Debug("cannot invite a node that has lost its data; retrying", zap.String("node", id), zap.Error(err))
			}
		}
		return true
	})
}

// isAddressOfAnother reports whether a live member other than id has a Raft address, as after an autoscaler has reused it.
func (m *Member) isAddressOfAnother(id, addr string) bool {
	return slices.ContainsFunc(m.peers.Members(), func(peer discovery.Member) bool {
		return peer.Status == discovery.Alive && peer.NodeID != id && peer.Tags.RaftAddr == addr
	})
}

// claimedFile marks the data directory of a node that has failed because of a claim.
const claimedFile = "claimed"

// failIfClaimed fails a seedless node that has bootstrapped a cluster and is still alone in it, if another cluster dials it.
func (g *guard) failIfClaimed(ctx context.Context) {
	if !g.cfg.IsSeedless() || !g.cfg.HasSecret() {
		return
	}
	task.Every(ctx, cluster.FastTick, func() bool {
		claim, claimed := g.host.Transport().Claim()
		own := g.host.ClusterID()
		if !claimed || own == "" {
			return true
		}
		if claim.Cluster == own || len(g.view.Configured()) > 1 || !g.view.IsOriginal() {
			return false // a later claim could be an old one, once the other members have left
		}
		marker := filepath.Join(g.cfg.DataDir, claimedFile)
		g.fail(errors.Join(claimError(g.cfg, own, claim), storage.WriteFile(g.cfg.FileSystem(), marker, nil)))
		return false
	})
}

// CheckEarlierClaim keeps a node that has failed because of a claim from serving after each restart, until the next dial. It
// listens for that dial, and returns the same error.
func CheckEarlierClaim(ctx context.Context, cfg *config.Settings, view *cluster.View) error {
	marker := filepath.Join(cfg.DataDir, claimedFile)
	if _, err := cfg.FileSystem().Stat(marker); err != nil {
		return nil //nolint:nilerr // there is no marker
	}
	claim, claimed := bootstrap.AwaitClaim(ctx, view.Host.Transport())
	switch {
	case claimed:
		return claimError(cfg, view.Host.ClusterID(), claim)
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return cfg.FileSystem().Remove(marker)
}

func claimError(cfg *config.Settings, own string, claim transport.Claim) error {
	return config.NewError("--data-dir",
		fmt.Sprintf("%s holds the single-node cluster %q, but node %s of cluster %q has this node as its member",
			cfg.DataDir, own, claim.Node, claim.Cluster),
		"if this node has lost its data, move the directory away and restart the node, which then rejoins; the directory "+
			"keeps the jobs that it has accepted since. If the other cluster is obsolete, stop its nodes instead")
}
