package placement

import "slices"

// mayLead reports whether a node may be the preferred leader of a group. A leader with a full disk rejects publishes.
func (g *group) mayLead(n *node) bool {
	return n.active() && slices.Contains(g.voters, n) && n.Disk.Use() < repairLimit
}

// hasPreference reports whether a group gets a preferred leader. The leaders of uniform groups balance themselves.
func (g *group) hasPreference() bool { return !g.row.Uniform && !g.retired && g.row.State != Retiring }

func (g *group) setPreferredLeader(n *node) {
	if g.leader != nil {
		g.leader.leads--
	}
	g.leader = n
	if n != nil {
		n.leads++
	}
}

// keepLeaders keeps each group's preferred leader if it still may lead, and otherwise prefers the actual one.
func (r *round) keepLeaders() {
	for _, g := range r.groups {
		if !g.hasPreference() {
			continue
		}
		switch preferred, actual := r.node(g.Row.Leader), r.node(g.Leader); {
		case g.row.State == New:
			g.setPreferredLeader(r.node(g.row.Founder))
		case g.Leader == "" || g.mayLead(preferred):
			g.setPreferredLeader(preferred)
		case g.mayLead(actual):
			g.setPreferredLeader(actual)
		default:
			g.preferIdlest()
		}
	}
}

func (g *group) preferIdlest() {
	g.setPreferredLeader(nil)
	for _, n := range g.voters {
		if g.mayLead(n) && (g.leader == nil || n.leads < g.leader.leads) {
			g.setPreferredLeader(n)
		}
	}
}

// evenLeaders chooses preferred leaders so that no node leads two groups more than one that could relieve it, directly
// or through others. It starts from the actual leaders, so an election or an operator's transfer that keeps the balance
// is not undone.
func (r *round) evenLeaders() {
	for _, g := range r.groups {
		switch actual := r.node(g.Leader); {
		case !g.hasPreference() || !g.managed():
		case g.mayLead(actual):
			g.setPreferredLeader(actual)
		case g.leader == nil || !g.mayLead(g.leader):
			g.preferIdlest()
		}
	}
	for improved := true; improved; {
		improved = false
		busiest := slices.SortedStableFunc(slices.Values(r.nodes), func(a, b *node) int { return b.leads - a.leads })
		seen := make(map[*node]*group)
		for _, n := range busiest {
			if _, searched := seen[n]; !searched && n.leads >= 2 && shiftLeadership(n, seen) {
				improved = true
			}
		}
	}
}

// shiftLeadership searches for the shortest chain of transfers from a node to one that leads at least two groups fewer,
// and makes them. It skips the nodes in seen, and adds those that it visits, each with the group that led to it.
func shiftLeadership(start *node, seen map[*node]*group) bool {
	seen[start] = nil
	for queue := []*node{start}; len(queue) > 0; queue = queue[1:] {
		n := queue[0]
		if n.leads+2 <= start.leads {
			for n != start {
				g := seen[n]
				previous := g.leader
				g.setPreferredLeader(n)
				n = previous
			}
			return true
		}
		for _, g := range n.groups {
			if g.leader != n || !g.managed() {
				continue
			}
			for _, next := range g.voters {
				if _, visited := seen[next]; !visited && g.mayLead(next) {
					seen[next] = g
					queue = append(queue, next)
				}
			}
		}
	}
	return false
}
