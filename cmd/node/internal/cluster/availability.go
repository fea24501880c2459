package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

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
func (sv *Surveyor) Availability(ctx context.Context) Availability {
	ids := []string{sv.cfg.NodeID}
	members := sv.view.MemberStatus()
	for i := range members {
		ids = append(ids, members[i].ID)
	}
	for id := range sv.cfg.FixedPeers {
		if sv.host.ClusterID() == "" { // afterwards the groups list the peers that have not been removed
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	s := sv.Survey(ctx, ids)
	var a Availability
	for _, id := range ids {
		a.Nodes = append(a.Nodes, Reachability{
			ID: id, Reachable: !s.Unreachable[id], Stopping: s.Stopping[id], LowDisk: s.lowDisk[id],
		})
	}
	var spare []int
	for _, g := range sv.host.Groups() {
		m := sv.countHealthyVoters(g, s)
		a.Groups = append(a.Groups, GroupAvailability{g.ID(), m.Healthy, m.Needed, m.Problems})
		spare = append(spare, m.Healthy-m.Needed)
	}
	least := slices.Min(spare)
	a.Majority, a.MayFail = least >= 0, max(least, 0)
	return a
}

// countHealthyVoters compares the healthy voters of a group with the majority that it needs.
func (sv *Surveyor) countHealthyVoters(g *replication.Group, s *Survey) membership.Margin {
	unavailable := s.unavailableReasons()
	if g.Status().Damage != nil { // without a leader nobody else reports this
		unavailable[sv.cfg.NodeID] = "its replica is corrupt"
	}
	return membership.Without(sv.cfg.MembershipRules(), s.Members(g), "", unavailable)
}

// StopCheck is the body of /ok-to-stop.
type StopCheck struct {
	Node string `json:"node"`
	// OK is true if every group keeps a majority of healthy, caught-up voters without the node.
	OK bool `json:"ok"`
	// Reasons explain why OK is false.
	Reasons []string `json:"reasons,omitempty"`
}

// StopObstacles returns the reasons why a node must not stop now. Anything that cannot be confirmed is an obstacle.
func (sv *Surveyor) StopObstacles(ctx context.Context, id string) []string {
	nodes := sv.view.Configured()
	nodes[sv.cfg.NodeID] = true
	for _, other := range sv.view.Peers.Live() {
		nodes[other] = true
	}
	ids := slices.Sorted(maps.Keys(nodes))
	if _, registered := sv.view.Meta.Get(replication.NodeKey(id)); !registered && !nodes[id] {
		return []string{fmt.Sprintf("there is no node %q in the cluster (nodes: %s)", id, strings.Join(ids, ", "))}
	}
	s := sv.Survey(ctx, ids)
	unavailable := s.unavailableReasons()
	var obstacles []string
	for _, g := range sv.host.Groups() {
		if why := sv.groupObstacle(g, id, s, unavailable); why != "" {
			obstacles = append(obstacles, why)
		}
	}
	return obstacles
}

func (sv *Surveyor) groupObstacle(g *replication.Group, id string, s *Survey, unavailable map[string]string) string {
	r, ok := s.groups[g.ID()]
	if leader := g.Status().Leader; !ok && s.outdated[leader] {
		return fmt.Sprintf("group %d is led by %s, whose version cannot report on its replicas; "+
			"move it to an upgraded voter with holdfast cluster transfer", g.ID(), leader)
	}
	if !ok {
		return fmt.Sprintf("group %d has no reachable leader", g.ID())
	}
	margin := membership.Without(sv.cfg.MembershipRules(), r.Members, id, unavailable)
	if margin.Healthy >= margin.Needed {
		return ""
	}
	why := fmt.Sprintf("group %d would have %d of the %d healthy voters it needs", g.ID(), margin.Healthy, margin.Needed)
	if len(margin.Problems) > 0 {
		why += " (" + strings.Join(margin.Problems, "; ") + ")"
	}
	return why
}
