package placement

import (
	"cmp"
	"slices"
)

// reliefLimit is the fraction of its disk above which a node gives up copies. The gap to balanceLimit keeps a copy from
// moving back.
const reliefLimit = 0.85

// mayMoveForBalance reports whether a balancing copy of a group may start.
func (r *round) mayMoveForBalance(g *group) bool {
	if !g.managed() || g.row.State != Open || len(g.voters) != r.wantedCopies(g) || !g.isIdle() {
		return false
	}
	leader := r.node(g.Leader)
	return leader.sending == nil && leader.repairsOut == 0
}

// mayReceive reports whether a node may receive a balancing copy of a group now.
func (n *node) mayReceive(g *group) bool {
	return n.receiving == nil && n.repairsIn == 0 && !n.avoided && n.up() &&
		!slices.Contains(g.voters, n) && n.fits(g.Size, balanceLimit) && !n.hasLaggingVoter()
}

// hasLaggingVoter reports whether one of a node's voters has yet to catch up, so that it needs more space than it uses.
// That is the state of a node whose disk was full.
func (n *node) hasLaggingVoter() bool {
	return slices.ContainsFunc(n.groups, func(g *group) bool {
		m, _ := g.member(n)
		return m.Voter && !m.Healthy
	})
}

// crowding returns how many more of a group's other copies share a zone with to than with from. A move from one to the
// other improves the spread if that is negative.
func (g *group) crowding(from, to *node) int {
	if from.zone == to.zone {
		return 0
	}
	return inZone(g.voters, to) - (inZone(g.voters, from) - 1)
}

// bestTarget returns the lightest node of the best zone to which a copy may move with at most the given crowding.
func (r *round) bestTarget(g *group, from *node, crowding int) (best *node) {
	for _, n := range r.nodes {
		c := g.crowding(from, n)
		if c <= crowding && n.mayReceive(g) && (best == nil || c < crowding || compareLoad(n, best) < 0) {
			best, crowding = n, c
		}
	}
	return best
}

// relieveDisks moves the largest possible copy off each full node. The spread over zones suffers only for a node that
// is about to fail its writes.
func (r *round) relieveDisks() {
	for _, n := range r.nodes {
		if !n.up() || n.fits(-n.outgoing, reliefLimit) {
			continue
		}
		crowding := 0
		if !n.fits(-n.outgoing, repairLimit) {
			crowding = 1
		}
		for _, g := range slices.Backward(bySize(n.groups)) {
			if !r.mayMoveForBalance(g) {
				continue
			}
			if to := r.bestTarget(g, n, crowding); to != nil {
				r.startMove(g, Move{From: n.ID, To: to.ID})
				break
			}
		}
	}
}

func bySize(groups []*group) []*group {
	return slices.SortedStableFunc(slices.Values(groups), func(a, b *group) int { return cmp.Compare(a.Size, b.Size) })
}

// spreadOverZones moves a copy of each group from its most crowded zone to one that has at least two fewer.
func (r *round) spreadOverZones() {
	var zones []*node // one node of each
	seen := make(map[int]bool)
	for _, n := range r.nodes {
		if n.up() && !seen[n.zone] {
			zones = append(zones, n)
			seen[n.zone] = true
		}
	}
	for _, g := range r.groups {
		if !r.mayMoveForBalance(g) {
			continue
		}
		from := slices.MaxFunc(g.voters, func(a, b *node) int {
			return cmp.Or(
				inZone(g.voters, a)-inZone(g.voters, b),
				compareLoad(a, b),
				compareBools(a.ID != g.Leader, b.ID != g.Leader),
			)
		})
		if inZone(g.voters, from) < 2 || !slices.ContainsFunc(zones, func(n *node) bool { return g.crowding(from, n) < 0 }) {
			continue
		}
		if to := r.bestTarget(g, from, -1); to != nil {
			r.startMove(g, Move{From: from.ID, To: to.ID})
		}
	}
}

// evenReplicas moves copies to nodes that hold at least two fewer, the smallest groups first.
func (r *round) evenReplicas() {
	if slices.ContainsFunc(r.groups, (*group).opening) {
		return // a new group is empty, and is about to be the cheapest to move
	}
	nodes := slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool { return !n.up() })
	slices.SortStableFunc(nodes, compareLoad)
	for _, from := range slices.Backward(nodes) {
		if len(from.groups) < len(nodes[0].groups)+2 {
			continue
		}
		for _, g := range bySize(from.groups) {
			if !r.mayMoveForBalance(g) {
				continue
			}
			if to := g.lighterNode(from, nodes); to != nil {
				r.startMove(g, Move{From: from.ID, To: to.ID})
				break
			}
		}
	}
}

// lighterNode returns the first of the nodes that holds at least two copies fewer than from, and may take its copy.
func (g *group) lighterNode(from *node, nodes []*node) *node {
	for _, to := range nodes {
		if len(to.groups)+2 <= len(from.groups) && g.crowding(from, to) <= 0 && to.mayReceive(g) {
			return to
		}
	}
	return nil
}
