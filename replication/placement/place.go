package placement

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Place returns the next rows of all stream groups, and the stream moves to start. It does not change its arguments.
func Place(s Settings, c Cluster, before Memory) Result {
	r := newRound(s, c, before)
	for _, g := range r.groups {
		r.reviewGroup(g)
	}
	r.repairGroups()
	r.makeUniform()
	if !r.RepairOnly {
		r.relieveDisks()
		r.retireEmptyGroups()
	}
	settled := r.mayRebalance()
	if settled {
		r.spreadOverZones()
	}
	r.adjustGroupCount()
	r.keepLeaders()
	if settled {
		r.evenReplicas()
		r.evenLeaders()
		r.moveStreams()
	}
	return r.result()
}

// A round is the working state of one call of Place.
type round struct {
	Settings
	Cluster

	before, memory Memory  // the previous round's Memory, and this round's
	nodes          []*node // those of the input, by ID
	byID           map[string]*node
	groups         []*group // by number
	// repairing says that a repair is in progress or waits for its turn.
	repairing   bool
	streamMoves []StreamMove
}

// A node is a Node of the input, with what the round has assigned to it so far.
type node struct {
	Node

	zone    int      // equal for the nodes of one zone; unique for a node that has none or is unknown
	groups  []*group // of which it is a desired voter, except those that are retiring
	leads   int      // groups of which it is the preferred leader
	avoided bool     // a copy to it got stuck recently
	// incoming and outgoing are the bytes that it will gain and lose by the copies in progress.
	incoming, outgoing    int64
	repairsIn, repairsOut int
	// receiving and sending are the groups of its balancing copies, or nil.
	receiving, sending *group
}

// active reports whether a node is meant to stay.
func (n *node) active() bool { return !n.Gone && !n.Leaving && !n.Stopping }

// up reports whether a node can take a copy now.
func (n *node) up() bool { return n.Ready && n.active() }

// freeSpace returns how many more bytes a node may take within a fraction of its disk. Space that it is about to free
// does not count yet. An unknown disk takes anything.
func (n *node) freeSpace(limit float64) int64 {
	if n.Disk == (Disk{}) {
		return math.MaxInt64
	}
	return int64(limit*float64(n.Disk.Used+n.Disk.Free)) - n.Disk.Used - n.incoming
}

func (n *node) fits(bytes int64, limit float64) bool { return bytes <= n.freeSpace(limit) }

// compareLoad orders nodes by how much they hold.
func compareLoad(a, b *node) int {
	if len(a.groups) != len(b.groups) {
		return len(a.groups) - len(b.groups)
	}
	return cmp.Compare(a.Disk.Use(), b.Disk.Use())
}

// inZone counts the nodes that share n's zone.
func inZone(nodes []*node, n *node) int {
	count := 0
	for _, other := range nodes {
		if other.zone == n.zone {
			count++
		}
	}
	return count
}

// A group is a Group of the input, with what the round is planning for it. The embedded fields (Row, Members, Leader) are
// the stored row and the actual state, and never change. The fields below are the round's.
type group struct {
	*Group

	newRow      Row     // the new row; Voters and Leader are filled in last
	desired     []*node // the desired voters
	memberNodes []*node // the node of each of Members, in the same order
	stalled     []*node // the desired voters whose copies make no progress
	preferred   *node   // the preferred one
	retired     bool
	moving      bool // it is in a stream move, or is about to be
	memory      groupMemory
}

// member returns a node's replica in the actual configuration, or a zero Member and false.
func (g *group) member(n *node) (Member, bool) {
	if i := slices.Index(g.memberNodes, n); i >= 0 {
		return g.Members[i], true
	}
	return Member{}, false
}

// healthy reports whether a node is up and has a vote that counts.
func (g *group) healthy(n *node) bool {
	m, _ := g.member(n)
	return n.up() && m.Voter && m.Healthy
}

// managed reports whether the replicas of a group can be chosen individually now.
func (g *group) managed() bool {
	return !g.newRow.Uniform && g.newRow.State != New && g.Leader != "" && !g.retired
}

// isIdle reports whether a group is healthy and in no move of either kind.
func (g *group) isIdle() bool {
	return g.Leader != "" && !g.moving && !g.retired && len(g.newRow.Moves) == 0 &&
		!slices.ContainsFunc(g.desired, func(n *node) bool { return !g.healthy(n) })
}

func (g *group) addVoter(n *node) {
	g.desired = append(g.desired, n)
	if g.newRow.State != Retiring {
		n.groups = append(n.groups, g)
	}
}

func (g *group) removeVoter(n *node) {
	g.desired = slices.DeleteFunc(g.desired, func(v *node) bool { return v == n })
	n.groups = slices.DeleteFunc(n.groups, func(held *group) bool { return held == g })
}

func (g *group) setVoters(voters []*node) {
	for len(g.desired) > 0 {
		g.removeVoter(g.desired[0])
	}
	for _, n := range voters {
		g.addVoter(n)
	}
}

func (g *group) setState(state State) {
	g.newRow.State = state
	g.setVoters(slices.Clone(g.desired)) // whether it counts for its nodes depends on the state
}

func (g *group) retire() {
	g.retired = true
	g.setVoters(nil)
}

func newRound(s Settings, c Cluster, before Memory) *round {
	r := &round{Settings: s, Cluster: c, before: before, byID: make(map[string]*node, len(c.Nodes))}
	zones := make(map[string]int)
	for i, in := range c.Nodes {
		n := &node{Node: in, zone: i + 1}
		if in.Zone != "" {
			n.zone = cmp.Or(zones[in.Zone], n.zone)
			zones[in.Zone] = n.zone
		}
		r.nodes = append(r.nodes, n)
		r.byID[in.ID] = n
	}
	slices.SortFunc(r.nodes, func(a, b *node) int { return cmp.Compare(a.ID, b.ID) })
	for i := range c.Groups {
		g := &group{Group: &c.Groups[i], newRow: c.Groups[i].Row, moving: c.Groups[i].Moving}
		g.newRow.Moves = slices.Clone(g.newRow.Moves)
		g.setVoters(r.nodesOf(g.newRow.Voters))
		for _, m := range g.Members {
			g.memberNodes = append(g.memberNodes, r.node(m.Node))
		}
		r.groups = append(r.groups, g)
	}
	slices.SortFunc(r.groups, func(a, b *group) int { return cmp.Compare(a.newRow.Group, b.newRow.Group) })
	r.restoreMemory()
	return r
}

// node returns the node with an ID. One that the input lacks is gone.
func (r *round) node(id string) *node {
	n := r.byID[id]
	if n == nil {
		n = &node{Node: Node{ID: id, Gone: true}, zone: -len(r.byID)}
		r.byID[id] = n
	}
	return n
}

func (r *round) nodesOf(ids []string) []*node {
	nodes := make([]*node, len(ids))
	for i, id := range ids {
		nodes[i] = r.node(id)
	}
	return nodes
}

// minCopies is the lowest number of copies that a group is reduced to.
const minCopies = 3

// wantedCopies returns how many voters a group should have unless it is uniform.
func (r *round) wantedCopies(g *group) int {
	return cmp.Or(r.Copies, max(minCopies, len(g.Row.Voters)))
}

// mayRebalance reports whether changes that are not urgent may start.
func (r *round) mayRebalance() bool { return r.stableFor(r.Stable) }

// stableFor reports whether the set of nodes has been unchanged for a time, all of them reply, and no repair is pending.
func (r *round) stableFor(d time.Duration) bool {
	return !r.RepairOnly && !r.repairing && r.Now.Sub(r.memory.stableSince) >= d &&
		!slices.ContainsFunc(r.nodes, func(n *node) bool { return n.active() && !n.Ready })
}

// reviewGroup brings a group's row up to date with what has happened to the group.
func (r *round) reviewGroup(g *group) {
	switch {
	case g.newRow.State == New:
		r.reviewNew(g)
	case g.newRow.Uniform && r.uniform():
		r.copyMetadataMembers(g)
	case g.Leader != "":
		if g.newRow.Uniform {
			g.leaveUniform()
		}
		g.newRow.Waiting = ""
		g.stalled = r.trackProgress(g)
		r.reviewMoves(g)
		r.dropSurplusVoters(g)
		r.recordUnlistedMoves(g)
		for _, m := range g.newRow.Moves {
			r.chargeMove(g, m)
		}
	}
}

func (r *round) result() Result {
	out := Result{LastGroup: r.LastGroup, StreamMoves: r.streamMoves, Memory: r.memory}
	for _, g := range r.groups {
		if g.retired {
			continue
		}
		g.newRow.Voters, g.newRow.Leader = make([]string, len(g.desired)), ""
		for i, n := range g.desired {
			g.newRow.Voters[i] = n.ID
		}
		slices.Sort(g.newRow.Voters)
		if slices.Contains(g.desired, g.preferred) {
			g.newRow.Leader = g.preferred.ID
		}
		g.memory.moving = g.moving
		out.Rows = append(out.Rows, g.newRow)
		out.Memory.groups[g.newRow.Group] = g.memory
	}
	return out
}
