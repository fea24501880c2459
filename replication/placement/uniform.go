package placement

import "slices"

// allCopies is the value of Cluster.Copies for --copies all.
const allCopies = 0

// uniform reports whether every node should hold every group: that is the setting, or there are no more nodes than copies.
// Throughout this file, r.Voters and r.Followers are the desired members of the metadata group, and so all the nodes.
func (r *round) uniform() bool {
	return r.Copies == allCopies || len(r.Voters)+len(r.Followers) <= r.Copies
}

// copyMetadataMembers gives a group the members of the metadata group.
func (r *round) copyMetadataMembers(g *group) {
	g.newRow.Uniform = true
	g.newRow.Followers = r.Followers
	g.newRow.Moves = nil
	g.newRow.Waiting = ""
	g.setVoters(r.nodesOf(r.Voters))
}

// leaveUniform makes a group's actual replicas its desired voters. The round then drops or adds voters as needed.
func (g *group) leaveUniform() {
	var holders []*node
	for i, n := range g.memberNodes {
		if m := g.Members[i]; m.Voter || (m.Healthy && n.up()) {
			holders = append(holders, n)
		}
	}
	g.newRow.Uniform, g.newRow.Followers = false, nil
	g.setVoters(holders)
}

// makeUniform returns groups to the layout in which every node holds them.
func (r *round) makeUniform() {
	if !r.uniform() {
		return
	}
	everyone := slices.DeleteFunc(r.nodesOf(slices.Concat(r.Voters, r.Followers)), func(n *node) bool { return n.Gone })
	// filling says that some uniform group is still being copied to a node.
	filling := slices.ContainsFunc(r.groups, func(g *group) bool {
		return g.newRow.Uniform && g.Leader != "" && slices.ContainsFunc(everyone, func(n *node) bool {
			m, _ := g.member(n)
			return n.up() && !m.Healthy
		})
	})
	for _, g := range r.groups {
		if !g.managed() || len(g.newRow.Moves) > 0 {
			continue
		}
		lacking := slices.DeleteFunc(slices.Clone(everyone), func(n *node) bool { return slices.Contains(g.desired, n) })
		fullIndex := slices.IndexFunc(lacking, func(n *node) bool { return !n.fits(g.Size, repairLimit) })
		switch {
		case len(lacking) == 0:
			r.copyMetadataMembers(g)
		case r.Copies != allCopies || r.RepairOnly: // repairs supply the missing copies
		case fullIndex >= 0:
			g.newRow.Waiting = "with --copies all every node needs a copy, but " + lacking[fullIndex].ID +
				" lacks the disk space"
		case !filling: // one group at a time, because these copies are not throttled
			r.copyMetadataMembers(g)
			filling = true
		}
	}
}
