package placement

import (
	"cmp"
	"slices"
)

const (
	// repairLimit and balanceLimit are the fractions of its disk up to which a node takes repairs and other copies.
	repairLimit  = 0.95
	balanceLimit = 0.80
	// maxRepairs is how many repairs a node sends, and how many it receives, at a time.
	maxRepairs = 2
	// largeGroup is the size from which copying a group costs more than waiting for a node to restart.
	largeGroup = 64 << 20
)

// isLost reports whether a voter's copy should be replaced.
func (g *group) isLost(n *node) bool {
	if n.Gone || n.Leaving || slices.Contains(g.stalled, n) {
		return true
	}
	return n.Stopping &&
		(g.Data < largeGroup || slices.ContainsFunc(g.desired, func(v *node) bool { return v != n && !g.healthy(v) }))
}

// keptVoters returns the voters whose copies stay.
func (g *group) keptVoters() []*node { return slices.DeleteFunc(slices.Clone(g.desired), g.isLost) }

// repairGroups replaces lost copies and adds missing ones. Every group gets its second copy before any gets its third.
func (r *round) repairGroups() {
	var needy []*group
	mostCopies := 0
	for _, g := range r.groups {
		if g.managed() && (len(g.desired) < r.wantedCopies(g) || slices.ContainsFunc(g.desired, g.isLost)) {
			r.cancelBalancingMoves(g)
			needy = append(needy, g)
			mostCopies = max(mostCopies, r.wantedCopies(g))
		}
	}
	for have := range mostCopies {
		for _, g := range needy {
			if kept := g.keptVoters(); len(kept) == have && have < r.wantedCopies(g) {
				r.repairOne(g, kept)
			}
		}
	}
}

// repairOne starts one copy of a group, or says why it cannot.
func (r *round) repairOne(g *group, kept []*node) {
	move, what := Move{Repair: true}, "a missing copy"
	if len(g.desired) >= r.wantedCopies(g) {
		lost := slices.DeleteFunc(slices.Clone(g.desired), func(n *node) bool { return slices.Contains(kept, n) })
		move.From = slices.MinFunc(lost, func(a, b *node) int { return compareBools(a.Ready, b.Ready) }).ID
		what = "the copy on " + move.From
	}
	to, candidates := r.repairTarget(g, kept)
	target, _ := g.member(to)
	switch {
	case candidates == 0:
		g.newRow.Waiting = "no node can take " + what + ": the others hold the group already, or are stopping or unreachable"
	case to == nil:
		g.newRow.Waiting = "no node has the disk space to take " + what + "; add a node or delete messages"
		if r.makeRoomFor(g) {
			g.newRow.Waiting = what + " waits until another group's copy has moved out of its way"
		}
	case !target.Healthy && (to.repairsIn >= maxRepairs || r.node(g.Leader).repairsOut >= maxRepairs):
		g.newRow.Waiting = what + " is queued behind other repairs"
	default:
		if to.receiving != nil {
			r.cancelBalancingMoves(to.receiving)
		}
		move.To = to.ID
		r.startMove(g, move)
	}
}

// makeRoomFor moves another group's copy off a node that could then take a copy of g, and reports whether such a move is in
// progress. That helps if the only nodes with space hold g already.
func (r *round) makeRoomFor(g *group) bool {
	candidates := slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool {
		return !n.up() || slices.Contains(g.desired, n)
	})
	if slices.ContainsFunc(candidates, func(n *node) bool { return n.fits(g.Size-n.outgoing, repairLimit) }) {
		return true
	}
	for _, n := range candidates {
		for _, other := range bySize(n.groups) {
			if !r.mayMoveForBalance(other) || !n.fits(g.Size-other.Size, repairLimit) {
				continue
			}
			if to := r.bestTarget(other, n, 0); to != nil {
				r.startMove(other, Move{From: n.ID, To: to.ID})
				return true
			}
		}
	}
	return false
}

// repairTarget returns the best node for another copy of a group, and how many could take it if they had the space.
func (r *round) repairTarget(g *group, kept []*node) (best *node, candidates int) {
	var bestRank int
	for _, n := range r.nodes {
		if !n.up() || slices.Contains(g.desired, n) {
			continue
		}
		candidates++
		m, member := g.member(n)
		if !m.Voter && !m.Healthy && !n.fits(g.Size-m.Sent, repairLimit) {
			continue
		}
		// A rank packs the criteria into bits, in descending importance, and the lowest wins: an earlier copy of this group
		// got stuck, copies in the same zone (five bits), it has no replica yet, any copy got stuck, its repairs are at the
		// limit. A queue at a node in the right zone is thus worth the wait.
		rank := compareBools(r.failedBefore(g, n), false)<<8 | inZone(kept, n)<<3 |
			compareBools(!member, false)<<2 | compareBools(n.avoided, false)<<1 |
			compareBools(n.repairsIn >= maxRepairs, false)
		if best == nil || cmp.Or(rank-bestRank, compareLoad(n, best)) < 0 {
			best, bestRank = n, rank
		}
	}
	return best, candidates
}
