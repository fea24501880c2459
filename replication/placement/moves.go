package placement

import (
	"cmp"
	"slices"
)

// A replica move from node A to node B replaces A with B in the group's desired voters at once. The group's leader then adds
// B as a non-voter, promotes it when it has the data, and removes A. The move stays in Row.Moves until then. This file
// starts moves, compares them with the group's actual members in each round, and charges them to the nodes' limits.

// reviewMoves drops the moves that have finished, and cancels those that are pointless or stuck.
func (r *round) reviewMoves(g *group) {
	r.pairSources(g)
	moves := g.newRow.Moves
	g.newRow.Moves = nil
	for _, m := range moves {
		from, to := r.node(m.From), r.node(m.To)
		target, _ := g.member(to)
		_, sourceRemains := g.member(from)
		finished := target.Voter && !sourceRemains
		superseded := !slices.Contains(g.desired, to)
		sourceReturned := m.Repair && g.healthy(from)
		switch {
		case finished || superseded:
			continue
		case target.Voter: // the source is removed next
		case !to.active() || sourceReturned:
			r.revertMove(g, m)
			continue
		case slices.Contains(g.stalled, to):
			r.avoid(g, to)
			r.revertMove(g, m)
			continue
		case !from.active():
			m.Repair = true
		}
		g.newRow.Moves = append(g.newRow.Moves, m)
	}
}

// pairSources gives each unfinished move a source that still votes, if there is one. With several moves in progress, the
// leader removes the least useful source after a promotion, whichever move names it.
//
// For example, with the moves A to X and B to Y, the leader promotes X and removes B. Y now replaces A, so the second move
// becomes A to Y. The first loses its source, and so is finished.
func (r *round) pairSources(g *group) {
	moves := g.newRow.Moves
	unfinished := func(m Move) bool {
		target, _ := g.member(r.node(m.To))
		return !target.Voter
	}
	for i, n := range g.memberNodes {
		outgoing := g.Members[i].Voter && !slices.Contains(g.desired, n) // it has a vote, but is not desired
		ownIndex := slices.IndexFunc(moves, func(m Move) bool { return m.From == n.ID })
		paired := ownIndex >= 0 && unfinished(moves[ownIndex])
		if !outgoing || paired {
			continue
		}
		sourcelessIndex := slices.IndexFunc(moves, func(m Move) bool {
			return unfinished(m) && !slices.Contains(g.memberNodes, r.node(m.From))
		})
		if sourcelessIndex < 0 {
			return
		}
		moves[sourcelessIndex].From = n.ID
		if ownIndex >= 0 {
			moves[ownIndex].From = ""
		}
	}
}

// revertMove puts the source of a move back in the place of its target, if the source still has its replica.
func (r *round) revertMove(g *group, m Move) {
	from, to := r.node(m.From), r.node(m.To)
	g.removeVoter(to)
	delete(r.memory.progress, replica{g.newRow.Group, m.To})
	if _, member := g.member(from); member && !slices.Contains(g.desired, from) {
		g.addVoter(from)
	}
}

// dropSurplusVoters drops the voters beyond a group's number of copies, the least useful first.
func (r *round) dropSurplusVoters(g *group) {
	for len(g.desired) > r.wantedCopies(g) {
		n := slices.MaxFunc(g.desired, func(a, b *node) int {
			ma, _ := g.member(a)
			mb, _ := g.member(b)
			return cmp.Or(
				compareBools(!a.up() || !ma.Healthy, !b.up() || !mb.Healthy),
				inZone(g.desired, a)-inZone(g.desired, b),
				len(a.groups)-len(b.groups),
				compareBools(!ma.Voter, !mb.Voter),
				compareBools(a.ID != g.Leader, b.ID != g.Leader),
			)
		})
		g.removeVoter(n)
		g.newRow.Moves = slices.DeleteFunc(g.newRow.Moves, func(m Move) bool { return m.To == n.ID })
	}
}

// compareBools compares two conditions; false sorts first.
func compareBools[B ~bool](a, b B) int {
	switch {
	case a == b:
		return 0
	case bool(a):
		return 1
	default:
		return -1
	}
}

// recordUnlistedMoves adds a move for each desired voter that has no vote and no move, such as a node that returned with
// an empty disk. Its progress is then shown and watched like that of any other.
func (r *round) recordUnlistedMoves(g *group) {
	for _, n := range g.desired {
		target, _ := g.member(n)
		if target.Voter || !n.active() || slices.ContainsFunc(g.newRow.Moves, func(m Move) bool { return m.To == n.ID }) {
			continue
		}
		g.newRow.Moves = append(g.newRow.Moves, Move{To: n.ID, Repair: !target.Healthy, Since: r.Now})
	}
	r.pairSources(g)
}

// startMove begins a move. Its source may be empty.
func (r *round) startMove(g *group, m Move) {
	m.Since = r.Now
	g.removeVoter(r.node(m.From))
	g.addVoter(r.node(m.To))
	g.newRow.Moves = slices.DeleteFunc(g.newRow.Moves, func(earlier Move) bool { return earlier.To == m.From })
	for i := range g.newRow.Moves {
		if g.newRow.Moves[i].From == m.To {
			g.newRow.Moves[i].From = ""
		}
	}
	g.newRow.Moves = append(g.newRow.Moves, m)
	r.chargeMove(g, m)
}

// chargeMove charges a move to the disks and the capacity of its nodes.
func (r *round) chargeMove(g *group, m Move) {
	to, leader := r.node(m.To), r.node(g.Leader)
	r.node(m.From).outgoing += g.Size
	target, _ := g.member(to)
	if target.Voter || target.Healthy {
		return // the data is there
	}
	to.incoming += max(0, g.Size-target.Sent)
	switch {
	case !m.Repair:
		to.receiving, leader.sending = g, g
	case r.failedBefore(g, to): // it does not count against the limits on repairs
		g.newRow.Waiting = "an earlier copy to " + m.To + " made no progress, and no other node can take it"
	default:
		to.repairsIn++
		leader.repairsOut++
		r.repairing = true
	}
}

// cancelBalancingMoves cancels the balancing copies of a group that still have data to send.
func (r *round) cancelBalancingMoves(g *group) {
	g.newRow.Moves = slices.DeleteFunc(g.newRow.Moves, func(m Move) bool {
		from, to := r.node(m.From), r.node(m.To)
		target, _ := g.member(to)
		if _, sourceRemains := g.member(from); m.Repair || target.Voter || target.Healthy || !sourceRemains {
			return false
		}
		r.revertMove(g, m)
		from.outgoing -= g.Size
		to.incoming -= max(0, g.Size-target.Sent)
		to.receiving = nil
		r.node(g.Leader).sending = nil
		return true
	})
}
