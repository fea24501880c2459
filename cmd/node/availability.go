package node

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
)

// Availability is the body of /availability: which nodes reply now, and how many more may fail.
type Availability struct {
	// Majority is true if every group has a majority of healthy voters.
	Majority bool `json:"majority"`
	// MayFail is how many more nodes may fail, whichever they are, before a group loses its majority.
	MayFail int                 `json:"may_fail"`
	Nodes   []Reachability      `json:"nodes"`  // ordered by ID
	Groups  []GroupAvailability `json:"groups"` // the metadata group first
}

// Reachability is the state of one node, as seen from the node that was asked.
type Reachability struct {
	ID string `json:"id"`
	// Reachable is true if the node replied on its Raft port within a second.
	Reachable bool `json:"reachable"`
	// Stopping is true during a graceful shutdown.
	Stopping bool `json:"stopping,omitempty"`
	// LowDisk is true while the groups that the node leads reject publishes, because its disk is nearly full.
	LowDisk bool `json:"low_disk,omitempty"`
}

// GroupAvailability compares a group's healthy voters with the majority that it needs.
type GroupAvailability struct {
	Group uint32 `json:"group"`
	// Healthy counts the voters that are reachable, caught up and not stopping.
	Healthy int `json:"healthy"`
	Needed  int `json:"needed"`
	// Problems has one entry for each of the other voters, such as "n3: it is unreachable".
	Problems []string `json:"problems,omitempty"`
}

// Availability asks every node for its state, which takes up to a second. It does not rely on gossip, which lags
// by seconds and is off with --peers. Lag is known only for groups whose leader replies.
func (n *Node) Availability(ctx context.Context) Availability {
	ids := []string{n.cfg.NodeID}
	members := n.memberStatus()
	for i := range members {
		ids = append(ids, members[i].ID)
	}
	for id := range n.cfg.FixedPeers {
		if n.host.ClusterID() == "" { // afterwards the groups list the peers that have not been removed
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	s := n.survey(ctx, ids)
	var a Availability
	for _, id := range ids {
		a.Nodes = append(a.Nodes, Reachability{
			ID: id, Reachable: !s.unreachable[id], Stopping: s.stopping[id], LowDisk: s.lowDisk[id],
		})
	}
	var spare []int
	for _, g := range n.host.Groups() {
		m := n.margin(g, s)
		a.Groups = append(a.Groups, GroupAvailability{g.ID(), m.Healthy, m.Needed, m.Problems})
		spare = append(spare, m.Healthy-m.Needed)
	}
	least := slices.Min(spare)
	a.Majority, a.MayFail = least >= 0, max(least, 0)
	return a
}

// margin counts the healthy voters of a group.
func (n *Node) margin(g *replication.Group, s *survey) membership.Margin {
	unavailable := s.unavailable()
	if g.Status().Damage != nil { // without a leader nobody else reports this
		unavailable[n.cfg.NodeID] = "its replica is corrupt"
	}
	return membership.Without(n.cfg.MembershipRules(), s.members(g), "", unavailable)
}

// unavailable returns the reason for each node that cannot be counted on.
func (s *survey) unavailable() map[string]string {
	reasons := make(map[string]string)
	for id, unreachable := range s.unreachable {
		switch {
		case unreachable:
			reasons[id] = "it is unreachable"
		case s.stopping[id]:
			reasons[id] = "it is stopping"
		}
	}
	return reasons
}
