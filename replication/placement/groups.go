package placement

import (
	"cmp"
	"slices"
	"time"
)

// This file decides how many stream groups exist. A group goes from New to Open to Retiring, and is then retired.

const (
	// maxNewGroups is how many groups may be waiting for their voters at a time.
	maxNewGroups = 16
	// lingerEmpty is how long an emptied group stays, at most. Its leader still passes on the requests of the streams that
	// left.
	lingerEmpty = 10 * time.Second
)

// reviewNew opens a new group once it has its voters, and retires it if it will not get them.
func (r *round) reviewNew(g *group) {
	missing := slices.DeleteFunc(slices.Clone(g.desired), func(n *node) bool {
		m, _ := g.member(n)
		return m.Voter && m.Healthy
	})
	switch {
	case len(missing) == 0:
		g.newRow.State = Open
		g.newRow.Founder, g.newRow.FounderServer = "", ""
		g.memory.moved = r.Now // the other nodes must learn of it before streams can move there
	case slices.ContainsFunc(g.desired, func(n *node) bool { return !n.active() }):
		g.retire()
	case r.Now.Sub(g.memory.firstSeen) >= r.Stuck:
		if g.Leader == "" {
			missing = []*node{r.node(g.newRow.Founder)}
		}
		for _, n := range missing {
			r.avoid(g, n)
		}
		g.retire()
	}
}

// retireEmptyGroups drops the retiring groups whose last stream has left, and whose log the archivers have.
func (r *round) retireEmptyGroups() {
	for _, g := range r.groups {
		switch {
		case g.newRow.State != Retiring || !g.Empty || g.Moving:
			g.memory.emptySince = time.Time{}
		case g.memory.emptySince.IsZero():
			g.memory.emptySince = r.Now
		case r.Now.Sub(g.memory.emptySince) >= min(lingerEmpty, r.Stable) && !g.Unarchived:
			g.retire()
		}
	}
}

// scaledOut reports whether more nodes are meant to stay than there are copies.
func (r *round) scaledOut() bool { return r.Copies != allCopies && len(r.memory.active) > r.Copies }

// wantedGroups returns how many groups should take streams. They exist before the streams do, so that those are spread
// from the start.
func (r *round) wantedGroups() int {
	if !r.scaledOut() {
		return r.MinGroups
	}
	return max(r.MinGroups, len(r.memory.active))
}

// adjustGroupCount adds groups, or begins to empty those that have been surplus for long enough.
func (r *round) adjustGroupCount() {
	wanted := r.wantedGroups()
	staying := slices.DeleteFunc(slices.Clone(r.groups), func(g *group) bool {
		return g.retired || g.newRow.State == Retiring
	})
	switch {
	case len(staying) <= wanted:
		r.memory.surplusSince = time.Time{}
	case r.memory.surplusSince.IsZero():
		r.memory.surplusSince = r.Now
	case r.mayRebalance() && r.Now.Sub(r.memory.surplusSince) >= r.Retire:
		r.retireSmallest(staying, len(staying)-wanted)
	}
	switch {
	case r.stableFor(r.Grow):
		r.addGroups(wanted - len(staying))
	case len(staying) == 0 && !r.RepairOnly: // an operator has dropped the last group, and no stream can be created
		r.addGroups(1)
	}
}

// retireSmallest marks the groups with the least data as retiring. The first groups, those of --groups, stay.
func (r *round) retireSmallest(staying []*group, count int) {
	if slices.ContainsFunc(staying, func(g *group) bool { return g.newRow.State == New }) {
		return
	}
	staying = slices.DeleteFunc(staying, func(g *group) bool { return g.Load == nil || int(g.newRow.Group) <= r.MinGroups })
	slices.SortFunc(staying, func(a, b *group) int {
		return cmp.Or(cmp.Compare(a.Load.Bytes, b.Load.Bytes), cmp.Compare(b.newRow.Group, a.newRow.Group))
	})
	for _, g := range staying[:min(count, len(staying))] {
		g.setState(Retiring)
	}
}

// addGroups opens retiring groups again, and then creates new ones.
func (r *round) addGroups(count int) {
	creating := 0
	led := make(map[string]int)
	for _, g := range r.groups {
		switch {
		case g.retired:
			continue
		case g.newRow.State == New:
			creating++
		case g.newRow.State == Retiring && count > 0:
			g.setState(Open)
			count--
		}
		led[cmp.Or(g.newRow.Leader, g.Leader)]++
	}
	for range min(count, maxNewGroups-creating) {
		voters := r.firstVoters(led)
		if voters == nil {
			return
		}
		founder := slices.MinFunc(voters, func(a, b *node) int { return led[a.ID] - led[b.ID] })
		led[founder.ID]++
		r.LastGroup++
		g := &group{
			Group: &Group{}, newRow: Row{Group: r.LastGroup, State: New, Founder: founder.ID},
			memory: groupMemory{firstSeen: r.Now},
		}
		g.setVoters(voters)
		r.groups = append(r.groups, g)
	}
}

// firstVoters chooses the nodes of a new group, or returns nil if there are too few. led counts the groups that each
// node should lead. Nearly full nodes are a last resort: without a new group, nothing could move off them.
func (r *round) firstVoters(led map[string]int) []*node {
	if r.uniform() {
		voters := r.nodesOf(r.Voters)
		if len(voters) == 0 || slices.ContainsFunc(voters, func(n *node) bool { return !n.up() }) {
			return nil
		}
		return voters
	}
	var voters []*node
	for range r.Copies {
		var best *node
		for _, n := range r.nodes {
			if !n.up() || n.avoided || !n.fits(0, repairLimit) || slices.Contains(voters, n) {
				continue
			}
			if best == nil || cmp.Or(
				inZone(voters, n)-inZone(voters, best), compareBools(!n.fits(0, balanceLimit), !best.fits(0, balanceLimit)),
				len(n.groups)-len(best.groups), led[n.ID]-led[best.ID],
			) < 0 {
				best = n
			}
		}
		if best == nil {
			return nil
		}
		voters = append(voters, best)
	}
	return voters
}
