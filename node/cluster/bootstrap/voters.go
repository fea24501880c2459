package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// votersUnlessBlocked returns the initial voters, or nil while a bootstrap would be unsafe.
func (b *Bootstrapper) votersUnlessBlocked(ctx context.Context) []replication.Founder {
	blockers := strings.Join(b.listBlockers(), "; ")
	if blockers == "" {
		return b.votersFromGossip(ctx)
	}
	if blockers != b.logged {
		b.logged = blockers
		b.log.Info("not bootstrapping", zap.String("reason", blockers))
	}
	return nil
}

// votersFromGossip returns the initial voters once all expected nodes are present, expect the same number, and have no
// cluster.
func (b *Bootstrapper) votersFromGossip(context.Context) []replication.Founder {
	var out []replication.Founder
	for _, m := range b.peers.Members() {
		onlyJoins := m.Tags.Expect == 0 && m.Tags.ClusterID == ""
		if m.Status != discovery.Alive || onlyJoins {
			continue
		}
		if m.Tags.ClusterID != "" || m.Tags.Expect != b.cfg.BootstrapExpect { // a cluster member blocks, whatever its Expect
			return nil
		}
		out = append(out, replication.Founder{Node: m.NodeID, Incarnation: m.Tags.Incarnations})
	}
	if len(out) < b.cfg.BootstrapExpect {
		return nil
	}
	slices.SortFunc(out, func(x, y replication.Founder) int { return cmp.Compare(x.Node, y.Node) })
	return out[:b.cfg.InitialVoters(len(out))]
}

// votersFromPeers asks the initial voters among --peers for their incarnations. It returns nil unless this node has the
// lowest ID and all of them reply.
func (b *Bootstrapper) votersFromPeers(ctx context.Context) []replication.Founder {
	ids := slices.Sorted(maps.Keys(b.cfg.FixedPeers))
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

// onIdentity serves CallIdentity. A node that lost its NODE file cannot be an initial voter, because its replicas have
// other incarnations than the new file.
func (b *Bootstrapper) onIdentity(_ context.Context, _ string, _ uint32, payload []byte) ([]byte, error) {
	if string(payload) == cluster.ReleaseProbe {
		return []byte(cluster.ReleaseReply()), nil
	}
	if b.host.Lost() {
		return nil, fmt.Errorf("%w: the NODE file of node %s", record.ErrDamaged, b.cfg.NodeID)
	}
	return []byte(b.host.Incarnation()), nil
}

// listBlockers lists the reasons why this node must not take part in a bootstrap, however many nodes are
// present. Every node runs with --bootstrap-expect, so new nodes can reach that number among themselves. They may
// bootstrap only if they can rule out an existing cluster: seeds that do not reply might be members of one,
// and a member that gossip has seen proves one, even if it is down now.
func (b *Bootstrapper) listBlockers() []string {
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

// seedsMayHideCluster reports whether the seeds that do not reply could be the majority of a cluster. Without a
// secret all nodes are on this machine, and dead seeds never hold up a bootstrap.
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

// checkGroupCounts reports whether all nodes have the same number of groups, and logs each new mismatch once. The
// bootstrap waits until they do, because a group that only some nodes have might never elect a leader.
func (b *Bootstrapper) checkGroupCounts(groups map[string]int) bool {
	text := describeGroupMismatch(groups)
	if before := b.mismatch.Swap(&text); text != "" && (before == nil || *before != text) {
		b.log.Warn("bootstrap is waiting", zap.String("reason", text))
	}
	return text == ""
}

// fetchGroupCounts returns the number of groups of this node and of the other waiting nodes. It omits nodes that do not
// reply, which block the bootstrap anyway.
func (b *Bootstrapper) fetchGroupCounts(ctx context.Context) map[string]int {
	groups := map[string]int{b.cfg.NodeID: b.cfg.Groups}
	for _, id := range b.otherWaitingNodes() {
		reply, err := b.view.Ask(ctx, id, cluster.CallGroups, nil)
		if number, bad := strconv.Atoi(string(reply)); err == nil && bad == nil {
			groups[id] = number
		}
	}
	return groups
}

// otherWaitingNodes returns the other nodes, from gossip or --peers, that are waiting to bootstrap.
func (b *Bootstrapper) otherWaitingNodes() []string {
	var ids []string
	for _, m := range b.peers.Members() {
		if m.Status == discovery.Alive && m.Tags.ClusterID == "" && m.Tags.Expect > 0 {
			ids = append(ids, m.NodeID)
		}
	}
	ids = slices.AppendSeq(ids, maps.Keys(b.cfg.FixedPeers))
	return slices.DeleteFunc(ids, func(id string) bool { return id == b.cfg.NodeID })
}

// onGroups serves CallGroups.
func (b *Bootstrapper) onGroups(context.Context, string, uint32, []byte) ([]byte, error) {
	return strconv.AppendInt(nil, int64(b.cfg.Groups), 10), nil
}

// describeGroupMismatch lists each node's number of groups and the remedy, or returns "" if the numbers are equal.
func describeGroupMismatch(groups map[string]int) string {
	each, numbers := make([]string, 0, len(groups)), make(map[int]bool)
	for id, number := range groups {
		each = append(each, fmt.Sprintf("%s has %d", id, number))
		numbers[number] = true
	}
	if len(numbers) < 2 {
		return ""
	}
	slices.Sort(each)
	return "the initial nodes have different numbers of groups: " + strings.Join(each, ", ") +
		"; bootstrap waits until all of them have the same --groups"
}

// Disagreement describes the latest mismatch of --groups while this node has no cluster, or returns "".
func (b *Bootstrapper) Disagreement() string {
	if text := b.mismatch.Load(); text != nil && b.host.ClusterID() == "" {
		return *text
	}
	return ""
}
