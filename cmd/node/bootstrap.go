package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
)

// bootstrapState is what a node without a cluster shares between its bootstrap loop, its peers' calls and /readyz.
type bootstrapState struct {
	proposing atomic.Bool            // this node is about to write the first configuration
	objection atomic.Pointer[string] // why another node held up the latest attempt
	logged    string                 // the blockers logged last; used by the bootstrap loop only
}

// waitFor records why another node holds up the bootstrap, and reports whether the reason is new.
func (b *bootstrapState) waitFor(reason string) bool {
	old := b.objection.Swap(&reason)
	return old == nil || *old != reason
}

// unblockedFounders returns the initial voters, or nil while a bootstrap would be unsafe.
func (n *Node) unblockedFounders(ctx context.Context) []replication.Founder {
	blockers := strings.Join(n.bootstrapBlockers(), "; ")
	if blockers == "" {
		return n.gossipFounders(ctx)
	}
	if blockers != n.bootstrap.logged {
		n.bootstrap.logged = blockers
		n.log.Info("not bootstrapping", zap.String("reason", blockers))
	}
	return nil
}

// bootstrapBlockers lists the reasons why this node must not take part in a bootstrap, however many nodes are
// present. Every node runs with --bootstrap-expect, so new nodes can reach that number among themselves. They may
// bootstrap only if they can rule out an existing cluster: seeds that do not answer might be members of one,
// and a member that gossip has seen proves one, even if it is down now.
func (n *Node) bootstrapBlockers() []string {
	gossip := n.peers.Gossip()
	if gossip == nil {
		if len(n.cfg.Join) > 0 {
			return []string{"gossip is starting"}
		}
		return nil
	}
	var blockers []string
	if member := clusterMember(n.peers.Members()); member != nil {
		if member.Status == discovery.Alive {
			return []string{"joining the cluster of node " + member.NodeID}
		}
		blockers = append(blockers, "node "+member.NodeID+" belongs to a cluster, but no member of it is reachable")
	}
	for _, m := range n.peers.Members() {
		if m.Status == discovery.Alive && n.expect() > 0 && m.Tags.Expect > 0 && m.Tags.Expect != n.expect() {
			blockers = append(blockers, fmt.Sprintf("node %s has --bootstrap-expect %d and this node has %d",
				m.NodeID, m.Tags.Expect, n.expect()))
		}
	}
	if n.seedsMayHideCluster(gossip) {
		blockers = append(blockers, gossip.Unreached()...)
	}
	return blockers
}

// seedsMayHideCluster reports whether the seeds that do not answer could be the majority of a cluster. Without a
// secret all nodes are on this machine, and dead seeds never hold up a bootstrap, as in release 0.1.0.
func (n *Node) seedsMayHideCluster(gossip *discovery.Discovery) bool {
	return n.auth.Keyring != nil && !gossip.ReachedAllBut((n.expect()-1)/2)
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

// waitingFor says which nodes and addresses this node waits for. It is empty once the node has a cluster and a
// leader.
func (n *Node) waitingFor() []string {
	gossip := n.peers.Gossip()
	var why []string
	if n.host.ClusterID() != "" {
		status := n.host.Group(replication.Metadata).Status()
		if status.Replicating {
			return nil
		}
		if ids := n.unconnectedVoters(status.Members); len(ids) > 0 {
			why = append(why, "cannot reach "+strings.Join(ids, ", "))
		}
		if gossip != nil {
			why = append(why, gossip.Unreached()...)
		}
		return why
	}
	if gossip == nil {
		return nil
	}
	if clusterMember(n.peers.Members()) == nil {
		why = append(why, n.headCount())
	}
	why = append(why, n.bootstrapBlockers()...)
	if !n.seedsMayHideCluster(gossip) && clusterMember(n.peers.Members()) == nil {
		why = append(why, gossip.Unreached()...)
	}
	if objection := n.bootstrap.objection.Load(); objection != nil && *objection != "" {
		why = append(why, *objection)
	}
	return why
}

// unconnectedVoters returns the IDs of the other voters to whose Raft port this node has no connection.
func (n *Node) unconnectedVoters(members []replication.Member) []string {
	connected := map[string]bool{n.cfg.NodeID: true}
	for _, p := range n.host.Transport().Peers() {
		connected[p.NodeID] = connected[p.NodeID] || p.Connected
	}
	var ids []string
	for _, m := range members {
		if m.Voter && !connected[m.Node] {
			ids = append(ids, m.Node)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// headCount says how many of the expected nodes are present.
func (n *Node) headCount() string {
	if n.expect() == 0 {
		return "no cluster found through --join yet"
	}
	ids := append(n.otherFounders(), n.cfg.NodeID)
	slices.Sort(ids)
	verb := "are"
	if len(ids) == 1 {
		verb = "is"
	}
	text := fmt.Sprintf("%d of %d nodes %s here (%s)", len(ids), n.expect(), verb, strings.Join(ids, ", "))
	if len(ids) >= n.expect() && n.seedsMayHideCluster(n.peers.Gossip()) {
		text += ", but the --join addresses that have not answered may belong to a cluster; start them or remove them"
	}
	return text
}

// missesNodes reports whether gossip should keep trying the seeds although it knows other nodes: they may be
// newcomers like this one, or one part of a cluster whose nodes all changed address.
func (n *Node) missesNodes() bool {
	status := n.host.Group(replication.Metadata).Status()
	if n.host.ClusterID() == "" || !status.Replicating {
		return true
	}
	live := n.peers.Live()
	return slices.ContainsFunc(status.Members, func(m replication.Member) bool { return !slices.Contains(live, m.Node) })
}
