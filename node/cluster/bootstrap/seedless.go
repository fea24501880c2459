package bootstrap

import (
	"context"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// claimWait is how long a seedless node listens for its cluster. The members dial it every second.
const claimWait = 3 * time.Second

// AwaitClaim waits for up to claimWait until a cluster dials this node as its member.
func AwaitClaim(ctx context.Context, t *transport.Transport) (claim transport.Claim, claimed bool) {
	ctx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	task.Every(ctx, cluster.PollInterval, func() bool {
		_, claimed = t.Claim()
		return !claimed
	})
	return t.Claim()
}

// listensFirst reports whether the node listens for its cluster before it bootstraps one. Without a secret, every node is on
// this machine, where a quick start matters more. No cluster can know a port that the kernel has just chosen.
func (b *Bootstrapper) listensFirst() bool {
	return b.cfg.IsSeedless() && b.cfg.HasSecret() && !strings.HasSuffix(b.cfg.RaftListen, ":0")
}

// bootstrapUnlessClaimed creates a single-node cluster, unless the node turns out to have one. Its members then add it.
func (b *Bootstrapper) bootstrapUnlessClaimed(ctx context.Context) {
	AwaitClaim(ctx, b.host.Transport())
	task.Every(ctx, cluster.MembershipTick, func() bool {
		if ctx.Err() != nil || b.host.ClusterID() != "" {
			return false
		}
		if evidence := b.describeOwnCluster(); evidence != "" {
			b.log.Warn("the data directory is empty, but " + evidence + "; waiting to rejoin instead of starting a new " +
				"cluster. If that cluster has lost its majority, recover it. " +
				"If it is obsolete, stop it and restart this node")
			return false
		}
		err := b.host.BootstrapSingle(ctx)
		if err != nil && ctx.Err() == nil {
			b.log.Warn("bootstrap failed; retrying", zap.Error(err))
		}
		return err != nil
	})
}

// describeOwnCluster returns the evidence that this node has a cluster already, or "".
func (b *Bootstrapper) describeOwnCluster() string {
	if claim, claimed := b.host.Transport().Claim(); claimed {
		return "node " + claim.Node + " has this node as a member of cluster " + claim.Cluster
	}
	if member := clusterMember(b.peers.Members()); member != nil {
		return "node " + member.NodeID + " of cluster " + member.Tags.ClusterID + " has contacted this node"
	}
	if len(b.storedVoters()) > 1 {
		return "a cluster has begun to add this node"
	}
	return ""
}

// describeSeedlessWait says what a node without a cluster waits for, if it listens first.
func (b *Bootstrapper) describeSeedlessWait() string {
	if evidence := b.describeOwnCluster(); evidence != "" {
		return "waiting to rejoin, because " + evidence
	}
	return "listening for an existing cluster before starting a new one"
}
