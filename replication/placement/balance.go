package placement

import (
	"cmp"
	"slices"
)

// This file starts the replica moves that are no repairs: off full disks, across zones, and to nodes with fewer replicas.

// reliefLimit is the fraction of its disk above which a node gives up copies. The gap to balanceLimit keeps a copy from
// moving back.
const reliefLimit = 0.85

// minImbalance is the least difference between two counts for which a move helps. With a difference of one, the move would
// only swap the counts.
const minImbalance = 2

// mayMoveForBalance reports whether a balancing copy of a group may start.
func (r *round) mayMoveForBalance(g *group) bool {
	if !g.managed() || g.newRow.State != Open || len(g.desired) != r.wantedCopies(g) || !g.isIdle() {
		return false
	}
	leader := r.node(g.Leader)
	return leader.sending == nil && leader.repairsOut == 0
}

// mayReceive reports whether a node may receive a balancing copy of a group now.
func (n *node) mayReceive(g *group) bool {
	return n.receiving == nil && n.repairsIn == 0 && !n.avoided && n.up() &&
		!slices.Contains(g.desired, n) && n.fits(g.Size, balanceLimit) && !n.hasLaggingVoter()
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
// other improves the spread if that is negative. With copies in zones a, a and b, a move from a to c has -1, and to b 0.
func (g *group) crowding(from, to *node) int {
	if from.zone == to.zone {
		return 0
	}
	return inZone(g.desired, to) - (inZone(g.desired, from) - 1)
}

// bestTarget returns the lightest node of the best zone to which a copy may move with at most the given crowding.
func (r *round) bestTarget(g *group, from *node, maxCrowding int) (best *node) {
	for _, n := range r.nodes {
		c := g.crowding(from, n)
		if c <= maxCrowding && n.mayReceive(g) && (best == nil || c < maxCrowding || compareLoad(n, best) < 0) {
			best, maxCrowding = n, c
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
		maxCrowding := 0
		if !n.fits(-n.outgoing, repairLimit) {
			maxCrowding = 1
		}
		for _, g := range slices.Backward(bySize(n.groups)) {
			if !r.mayMoveForBalance(g) {
				continue
			}
			if to := r.bestTarget(g, n, maxCrowding); to != nil {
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
		from := slices.MaxFunc(g.desired, func(a, b *node) int {
			return cmp.Or(
				inZone(g.desired, a)-inZone(g.desired, b),
				compareLoad(a, b),
				compareBools(a.ID != g.Leader, b.ID != g.Leader),
			)
		})
		improves := func(n *node) bool { return g.crowding(from, n) < 0 }
		if inZone(g.desired, from) < minImbalance || !slices.ContainsFunc(zones, improves) {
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
		if len(from.groups) < len(nodes[0].groups)+minImbalance {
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
		if len(to.groups)+minImbalance <= len(from.groups) && g.crowding(from, to) <= 0 && to.mayReceive(g) {
			return to
		}
	}
	return nil
}
