package node

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
)

// assess surveys the live nodes and adds the results to what gossip says of them. It runs on the leader of group 0.
func (n *Node) assess(ctx context.Context, nodes []membership.Node) *cluster.Survey {
	var alive []string
	for i := range nodes {
		if nodes[i].Alive {
			alive = append(alive, nodes[i].ID)
		}
	}
	s, settings := n.surveyor.Survey(ctx, alive), n.cfg.MembershipRules()
	meta := n.host.Group(replication.Metadata)
	st := meta.Status()
	replicas, leads := cluster.ReplicaStates(meta, st.Members, st.LastLog), time.Since(n.leadingSince)
	for i := range nodes {
		node := &nodes[i]
		node.Stopping = node.Stopping || s.Stopping[node.ID]
		node.Lagging = s.Unreachable[node.ID]
		node.Observe(replicas, leads)
	}
	for _, g := range n.host.Groups() {
		members := s.Members(g)
		for i := range nodes {
			node := &nodes[i]
			node.Lagging = node.Lagging || !slices.ContainsFunc(members, func(m membership.Member) bool {
				return m.Node == node.ID && m.Problem(settings) == ""
			})
			if s.Leader(g.ID()) == node.ID {
				node.Leads++
			}
		}
	}
	return s
}
