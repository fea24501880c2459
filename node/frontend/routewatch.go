package frontend

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
)

const (
	// routeCheckInterval is the pause between two checks of a leader's routes.
	routeCheckInterval = time.Second
	// routeChecks is how many checks in a row must find a better leader. A closed route is dialed again sooner.
	routeChecks = 3
)

// HasRoute reports whether the clients of this node reach a node, which may be this one.
func (t *Transfers) HasRoute(node string) bool {
	routed, _ := t.hub.RouteNames() // it fails only for options, and has none
	return node == t.cfg.NodeID || slices.Contains(routed, node)
}

// onRoutes serves CallRoutes.
func (t *Transfers) onRoutes(context.Context, string, uint32, []byte) ([]byte, error) {
	routed, err := t.hub.RouteNames()
	if err != nil {
		return nil, err
	}
	return json.Marshal(routed)
}

// WatchRoutes transfers this node's groups while the routes are partitioned but Raft is not, and the other side has more
// nodes. The groups stay there, because transfers for balance, disk space or an uplink need a route to their target.
func (t *Transfers) WatchRoutes(ctx context.Context) {
	checks := 0
	task.Every(ctx, routeCheckInterval, func() bool {
		targets := t.findBetterRouted(ctx)
		if len(targets) == 0 {
			checks = 0
			return true
		}
		checks++
		if checks == routeChecks {
			t.log.Warn("the clients of other nodes cannot reach this leader; transferring its groups. Check its route port")
		}
		for _, g := range slices.Backward(t.host.Groups()) {
			if to := targets[g.ID()]; to != "" && checks >= routeChecks {
				t.TryTransfer(ctx, g, to)
			}
		}
		return true
	})
}

// findBetterRouted returns, for each group that this node leads, a successor on a larger side of a partition of the routes.
func (t *Transfers) findBetterRouted(ctx context.Context) map[uint32]string {
	routed, err := t.hub.RouteNames()
	if err != nil {
		return nil
	}
	targets, better := make(map[uint32]string), make(map[string]bool)
	for _, g := range t.host.Groups() {
		if g.Term() == nil {
			continue
		}
		unrouted := func(id string) bool { return id != t.cfg.NodeID && !slices.Contains(routed, id) }
		for _, id := range t.successorsAmong(g, unrouted) {
			if _, asked := better[id]; !asked {
				better[id] = t.servesMoreNodes(ctx, id, routed)
			}
			if better[id] {
				targets[g.ID()] = id
				break
			}
		}
	}
	return targets
}

// servesMoreNodes reports whether a node can serve as a leader, and is on a larger side than this one with its routes.
func (t *Transfers) servesMoreNodes(ctx context.Context, id string, routed []string) bool {
	ctx, cancel := context.WithTimeout(ctx, routeCheckInterval)
	defer cancel()
	reply, err := t.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallRoutes, nil)
	var theirs []string
	if err != nil || json.Unmarshal(reply, &theirs) != nil {
		return false
	}
	low, _ := t.LowDisk(id)
	return isLargerSide(theirs, routed) && !low && len(t.AttachedAmong(ctx, []string{id})) > 0
}

// isLargerSide compares the routes of two nodes. If they share a peer, a group could return through that peer.
func isLargerSide(theirs, ours []string) bool {
	return len(theirs) > len(ours) && !slices.ContainsFunc(theirs, func(id string) bool { return slices.Contains(ours, id) })
}
