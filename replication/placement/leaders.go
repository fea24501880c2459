package placement

import "slices"

// This file chooses each group's preferred leader (Row.Leader), to which the actual leader then transfers leadership.

// mayLead reports whether a node may be the preferred leader of a group. A leader with a full disk rejects publishes.
func (g *group) mayLead(n *node) bool {
	return n.active() && slices.Contains(g.desired, n) && n.Disk.Use() < repairLimit
}

// hasPreference reports whether a group gets a preferred leader. The leaders of uniform groups balance themselves.
func (g *group) hasPreference() bool {
	return !g.newRow.Uniform && !g.retired && g.newRow.State != Retiring
}

func (g *group) setPreferredLeader(n *node) {
	if g.preferred != nil {
		g.preferred.leads--
	}
	g.preferred = n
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
		case g.newRow.State == New:
			g.setPreferredLeader(r.node(g.newRow.Founder))
		case g.Leader == "" || g.mayLead(preferred):
			g.setPreferredLeader(preferred)
		case g.mayLead(actual):
			g.setPreferredLeader(actual)
		default:
			g.preferIdlest()
		}
	}
}

// preferIdlest prefers the voter that leads the fewest groups, or none if no voter may lead.
func (g *group) preferIdlest() {
	g.setPreferredLeader(nil)
	for _, n := range g.desired {
		if g.mayLead(n) && (g.preferred == nil || n.leads < g.preferred.leads) {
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
		case g.preferred == nil || !g.mayLead(g.preferred):
			g.preferIdlest()
		}
	}
	for improved := true; improved; {
		improved = false
		busiest := slices.SortedStableFunc(slices.Values(r.nodes), func(a, b *node) int { return b.leads - a.leads })
		seen := make(map[*node]*group)
		for _, n := range busiest {
			if _, searched := seen[n]; !searched && n.leads >= minImbalance && shiftLeadership(n, seen) {
				improved = true
			}
		}
	}
}

// shiftLeadership searches for the shortest chain of transfers from a node to one that leads at least two groups fewer,
// and makes them. It skips the nodes in seen, and adds those that it visits, each with the group that led to it.
//
// For example, A leads 3 groups, B leads 2 and C leads 1, but C votes in none of A's. A passes a group to B, and B another
// to C, so that each leads 2.
func shiftLeadership(start *node, seen map[*node]*group) bool {
	seen[start] = nil
	for queue := []*node{start}; len(queue) > 0; queue = queue[1:] {
		n := queue[0]
		if n.leads+minImbalance <= start.leads {
			for n != start {
				g := seen[n]
				previous := g.preferred
				g.setPreferredLeader(n)
				n = previous
			}
			return true
		}
		for _, g := range n.groups {
			if g.preferred != n || !g.managed() {
				continue
			}
			for _, next := range g.desired {
				if _, visited := seen[next]; !visited && g.mayLead(next) {
					seen[next] = g
					queue = append(queue, next)
				}
			}
		}
	}
	return false
}
