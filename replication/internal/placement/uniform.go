package placement

import "slices"

// uniform reports whether every node should hold every group.
func (r *round) uniform() bool { return r.Copies == 0 || len(r.Voters)+len(r.Followers) <= r.Copies }

// copyMetadataMembers gives a group the members of the metadata group.
func (r *round) copyMetadataMembers(g *group) {
	g.row.Uniform = true
	g.row.Followers = r.Followers
	g.row.Moves = nil
	g.row.Waiting = ""
	g.setVoters(r.nodesOf(r.Voters))
}

// leaveUniform makes a group's actual replicas its desired voters. The round then drops or adds voters as needed.
func (g *group) leaveUniform() {
	var holders []*node
	for i, n := range g.members {
		if m := g.Members[i]; m.Voter || m.Healthy && n.up() {
			holders = append(holders, n)
		}
	}
	g.row.Uniform, g.row.Followers = false, nil
	g.setVoters(holders)
}

// makeUniform returns groups to the layout in which every node holds them.
func (r *round) makeUniform() {
	if !r.uniform() {
		return
	}
	everyone := slices.DeleteFunc(r.nodesOf(slices.Concat(r.Voters, r.Followers)), func(n *node) bool { return n.Gone })
	filling := slices.ContainsFunc(r.groups, func(g *group) bool {
		return g.row.Uniform && g.Leader != "" && slices.ContainsFunc(everyone, func(n *node) bool {
			m, _ := g.member(n)
			return n.up() && !m.Healthy
		})
	})
	for _, g := range r.groups {
		if !g.managed() || len(g.row.Moves) > 0 {
			continue
		}
		lacking := slices.DeleteFunc(slices.Clone(everyone), func(n *node) bool { return slices.Contains(g.voters, n) })
		full := slices.IndexFunc(lacking, func(n *node) bool { return !n.fits(g.Size, repairLimit) })
		switch {
		case len(lacking) == 0:
			r.copyMetadataMembers(g)
		case r.Copies != 0 || r.RepairOnly: // repairs supply the missing copies
		case full >= 0:
			g.row.Waiting = "with --copies all every node needs a copy, but " + lacking[full].ID + " lacks the disk space"
		case !filling: // one group at a time, because these copies are not throttled
			r.copyMetadataMembers(g)
			filling = true
		}
	}
}
