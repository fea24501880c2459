package node

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// routePoll is how often the route to each group's leader is checked.
const routePoll = 250 * time.Millisecond

// leaderRoute follows this node's route to the leader of one group.
type leaderRoute struct {
	term   uint64 // in which the route was last up
	lost   bool
	stable bool // up at the previous check too, so the leader's subscriptions have arrived
}

// restored takes the result of a check and reports whether the route has come back within one term.
func (r *leaderRoute) restored(term uint64, up bool) bool { //nolint:revive // flag-parameter: an observation
	if !up {
		r.lost, r.stable = r.term != 0, false
		return false
	}
	if r.lost && !r.stable {
		r.stable = true
		return false
	}
	restored := r.lost && term == r.term
	r.term, r.lost = term, false
	return restored
}

// watchLeaderRoutes wakes this node's workers when it was cut off from a leader that stayed in office, which has
// dropped their pulls. A new leader wakes them itself.
func (n *Node) watchLeaderRoutes(ctx context.Context) {
	groups := n.host.Groups()[1:]
	routes, leaders := make([]leaderRoute, len(groups)), make([]string, len(groups))
	n.every(ctx, routePoll, func() bool {
		routed, err := n.hub.RouteNames()
		if err != nil {
			return true
		}
		for i, g := range groups {
			st := g.Status()
			leaders[i] = cmp.Or(st.Leader, leaders[i]) // Raft forgets a leader sooner than the hub drops its route
			if routes[i].restored(st.Term, slices.Contains(routed, leaders[i])) {
				n.server.WakeLocalWorkers(g.ID())
			}
		}
		return true
	})
}
