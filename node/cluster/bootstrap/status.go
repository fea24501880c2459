package bootstrap

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/replication"
)

// WaitingFor lists the nodes and addresses that this node waits for. It is empty once the node has a cluster and a
// leader.
func (b *Bootstrapper) WaitingFor() []string {
	gossip := b.peers.Gossip()
	var why []string
	if b.host.ClusterID() != "" {
		status := b.host.Group(replication.Metadata).Status()
		if status.Replicating {
			return nil
		}
		if ids := b.unconnectedVoters(status.Members); len(ids) > 0 {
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
	if b.listensFirst() && b.Expect() > 0 {
		return []string{b.describeSeedlessWait()}
	}
	if clusterMember(b.peers.Members()) == nil {
		why = append(why, b.describeHeadCount())
	}
	why = append(why, b.listBlockers()...)
	if !b.seedsMayHideCluster(gossip) && clusterMember(b.peers.Members()) == nil {
		why = append(why, gossip.Unreached()...)
	}
	if objection := b.objection.Load(); objection != nil && *objection != "" {
		why = append(why, *objection)
	}
	return why
}

// unconnectedVoters returns the IDs of the other voters to whose Raft port this node has no connection.
func (b *Bootstrapper) unconnectedVoters(members []replication.Member) []string {
	connected := map[string]bool{b.cfg.NodeID: true}
	for _, p := range b.host.Transport().Peers() {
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

// describeHeadCount reports how many of the expected nodes are present.
func (b *Bootstrapper) describeHeadCount() string {
	if b.Expect() == 0 {
		return "no cluster found through --join yet"
	}
	ids := append(b.otherWaitingNodes(), b.cfg.NodeID)
	slices.Sort(ids)
	verb := "are"
	if len(ids) == 1 {
		verb = "is"
	}
	text := fmt.Sprintf("%d of %d nodes %s here (%s)", len(ids), b.Expect(), verb, strings.Join(ids, ", "))
	if len(ids) >= b.Expect() && b.seedsMayHideCluster(b.peers.Gossip()) {
		text += ", but the --join addresses that have not answered may belong to a cluster; start them or remove them"
	}
	return text
}

// MissesNodes reports whether gossip should keep trying the seeds although it knows other nodes: they may be
// newcomers like this one, or one part of a cluster whose nodes all changed address.
func (b *Bootstrapper) MissesNodes() bool {
	status := b.host.Group(replication.Metadata).Status()
	if b.host.ClusterID() == "" || !status.Replicating {
		return true
	}
	live := b.peers.Live()
	return slices.ContainsFunc(status.Members, func(m replication.Member) bool { return !slices.Contains(live, m.Node) })
}

// WaitingAfterRestore returns the reason why a restored cluster does not serve yet, or nil.
func (b *Bootstrapper) WaitingAfterRestore() []string {
	switch {
	case b.joinOnly != "" && b.host.ClusterID() == "":
		return []string{b.joinOnly}
	case !b.view.Restoring():
		return nil
	}
	return []string{cmp.Or(b.view.RestoreObstacle(), "the restored cluster is about to open")}
}
