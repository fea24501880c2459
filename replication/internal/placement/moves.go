package placement

import (
	"cmp"
	"slices"
)

// reviewMoves drops the moves that have finished, and cancels those that are pointless or stuck.
func (r *round) reviewMoves(g *group) {
	r.pairSources(g)
	moves := g.row.Moves
	g.row.Moves = nil
	for _, m := range moves {
		from, to := r.node(m.From), r.node(m.To)
		target, _ := g.member(to)
		_, sourceRemains := g.member(from)
		switch {
		case target.Voter && !sourceRemains, !slices.Contains(g.voters, to):
			continue
		case target.Voter: // the source is removed next
		case !to.active(), m.Repair && g.healthy(from):
			r.revertMove(g, m)
			continue
		case slices.Contains(g.stalled, to):
			r.avoid(g, to)
			r.revertMove(g, m)
			continue
		case !from.active():
			m.Repair = true
		}
		g.row.Moves = append(g.row.Moves, m)
	}
}

// pairSources gives each unfinished move a source that still votes, if there is one. With several moves in progress, the
// leader removes the least useful source after a promotion, whichever move names it.
func (r *round) pairSources(g *group) {
	moves := g.row.Moves
	unfinished := func(m Move) bool {
		target, _ := g.member(r.node(m.To))
		return !target.Voter
	}
	for i, n := range g.members {
		named := slices.IndexFunc(moves, func(m Move) bool { return m.From == n.ID })
		if !g.Members[i].Voter || slices.Contains(g.voters, n) || named >= 0 && unfinished(moves[named]) {
			continue
		}
		j := slices.IndexFunc(moves, func(m Move) bool {
			return unfinished(m) && !slices.Contains(g.members, r.node(m.From))
		})
		if j < 0 {
			return
		}
		moves[j].From = n.ID
		if named >= 0 {
			moves[named].From = ""
		}
	}
}

// revertMove puts the source of a move back in the place of its target, if the source still has its replica.
func (r *round) revertMove(g *group, m Move) {
	from, to := r.node(m.From), r.node(m.To)
	g.removeVoter(to)
	delete(r.memory.progress, replica{g.row.Group, m.To})
	if _, member := g.member(from); member && !slices.Contains(g.voters, from) {
		g.addVoter(from)
	}
}

// dropSurplusVoters drops the voters beyond a group's number of copies, the least useful first.
func (r *round) dropSurplusVoters(g *group) {
	for len(g.voters) > r.wantedCopies(g) {
		n := slices.MaxFunc(g.voters, func(a, b *node) int {
			ma, _ := g.member(a)
			mb, _ := g.member(b)
			return cmp.Or(
				compareBools(!a.up() || !ma.Healthy, !b.up() || !mb.Healthy),
				inZone(g.voters, a)-inZone(g.voters, b),
				len(a.groups)-len(b.groups),
				compareBools(!ma.Voter, !mb.Voter),
				compareBools(a.ID != g.Leader, b.ID != g.Leader),
			)
		})
		g.removeVoter(n)
		g.row.Moves = slices.DeleteFunc(g.row.Moves, func(m Move) bool { return m.To == n.ID })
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
	for _, n := range g.voters {
		target, _ := g.member(n)
		if target.Voter || !n.active() || slices.ContainsFunc(g.row.Moves, func(m Move) bool { return m.To == n.ID }) {
			continue
		}
		g.row.Moves = append(g.row.Moves, Move{To: n.ID, Repair: !target.Healthy, Since: r.Now})
	}
	r.pairSources(g)
}

// startMove begins a move. Its source may be empty.
func (r *round) startMove(g *group, m Move) {
	m.Since = r.Now
	g.removeVoter(r.node(m.From))
	g.addVoter(r.node(m.To))
	g.row.Moves = slices.DeleteFunc(g.row.Moves, func(earlier Move) bool { return earlier.To == m.From })
	for i := range g.row.Moves {
		if g.row.Moves[i].From == m.To {
			g.row.Moves[i].From = ""
		}
	}
	g.row.Moves = append(g.row.Moves, m)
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
		g.row.Waiting = "an earlier copy to " + m.To + " made no progress, and no other node can take it"
	default:
		to.repairsIn++
		leader.repairsOut++
		r.repairing = true
	}
}

// cancelBalancingMoves cancels the balancing copies of a group that still have data to send.
func (r *round) cancelBalancingMoves(g *group) {
	g.row.Moves = slices.DeleteFunc(g.row.Moves, func(m Move) bool {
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
