package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// unblockedFounders returns the initial voters, or nil while a bootstrap would be unsafe.
func (b *Bootstrapper) unblockedFounders(ctx context.Context) []replication.Founder {
	blockers := strings.Join(b.blockers(), "; ")
	if blockers == "" {
		return b.gossipFounders(ctx)
	}
	if blockers != b.logged {
		b.logged = blockers
		b.log.Info("not bootstrapping", zap.String("reason", blockers))
	}
	return nil
}

// gossipFounders returns the founders once all expected nodes are seen, agree on
// their number, and none belongs to a cluster.
func (b *Bootstrapper) gossipFounders(context.Context) []replication.Founder {
	var out []replication.Founder
	for _, m := range b.peers.Members() {
		if m.Status != discovery.Alive || m.Tags.Expect == 0 && m.Tags.ClusterID == "" {
			continue
		}
		if m.Tags.ClusterID != "" || m.Tags.Expect != b.cfg.BootstrapExpect { // whether or not it expected anybody
			return nil
		}
		out = append(out, replication.Founder{Node: m.NodeID, Incarnation: m.Tags.Incarnations})
	}
	if len(out) < b.cfg.BootstrapExpect {
		return nil
	}
	slices.SortFunc(out, func(a, reply replication.Founder) int { return cmp.Compare(a.Node, reply.Node) })
	return out[:b.cfg.InitialVoters(len(out))]
}

// fixedFounders asks the peers of a fixed membership who they are.
func (b *Bootstrapper) fixedFounders(ctx context.Context) []replication.Founder {
	ids := make([]string, 0, len(b.cfg.FixedPeers))
	for id := range b.cfg.FixedPeers {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	ids = ids[:b.cfg.InitialVoters(len(ids))]
	if len(ids) == 0 || ids[0] != b.cfg.NodeID {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var out []replication.Founder
	for _, id := range ids {
		reply, err := b.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallIdentity, nil)
		if err != nil {
			b.log.Info("bootstrap is waiting for a peer", zap.String("node", id), zap.Error(err))
			return nil
		}
		out = append(out, replication.Founder{Node: id, Incarnation: string(reply)})
	}
	return out
}

// onIdentity answers CallIdentity. One whose replicas have other ids than its directory founds nothing.
func (b *Bootstrapper) onIdentity(context.Context, string, uint32, []byte) ([]byte, error) {
	if b.host.Lost() {
		return nil, fmt.Errorf("%w: the NODE file of node %s", record.ErrDamaged, b.cfg.NodeID)
	}
	return []byte(b.host.Incarnation()), nil
}

// blockers lists the reasons why this node must not take part in a bootstrap, however many nodes are
// present. Every node runs with --bootstrap-expect, so new nodes can reach that number among themselves. They may
// bootstrap only if they can rule out an existing cluster: seeds that do not answer might be members of one,
// and a member that gossip has seen proves one, even if it is down now.
func (b *Bootstrapper) blockers() []string {
	gossip := b.peers.Gossip()
	if gossip == nil {
		if len(b.cfg.Join) > 0 {
			return []string{"gossip is starting"}
		}
		return nil
	}
	var blockers []string
	if member := clusterMember(b.peers.Members()); member != nil {
		if member.Status == discovery.Alive {
			return []string{"joining the cluster of node " + member.NodeID}
		}
		blockers = append(blockers, "node "+member.NodeID+" belongs to a cluster, but no member of it is reachable")
	}
	for _, m := range b.peers.Members() {
		if m.Status == discovery.Alive && b.Expect() > 0 && m.Tags.Expect > 0 && m.Tags.Expect != b.Expect() {
			blockers = append(blockers, fmt.Sprintf("node %s has --bootstrap-expect %d and this node has %d",
				m.NodeID, m.Tags.Expect, b.Expect()))
		}
	}
	if b.seedsMayHideCluster(gossip) {
		blockers = append(blockers, gossip.Unreached()...)
	}
	return blockers
}

// seedsMayHideCluster reports whether the seeds that do not answer could be the majority of a cluster. Without a
// secret all nodes are on this machine, and dead seeds never hold up a bootstrap, as in release 0.1.0.
func (b *Bootstrapper) seedsMayHideCluster(gossip *discovery.Discovery) bool {
	return b.secured && !gossip.ReachedAllBut((b.Expect()-1)/2)
}

// clusterMember returns a node that belongs to a cluster, a live one if possible, or nil.
func clusterMember(members []discovery.Member) *discovery.Member {
	var found *discovery.Member
	for i := range members {
		if m := &members[i]; m.Tags.ClusterID != "" && (found == nil || found.Status != discovery.Alive) {
			found = m
		}
	}
	return found
}
