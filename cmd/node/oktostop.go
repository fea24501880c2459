package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
)

// StopCheck is the body of /ok-to-stop.
type StopCheck struct {
	Node string `json:"node"`
	// OK is true if every group keeps a majority of healthy, caught-up voters without the node.
	OK bool `json:"ok"`
	// Reasons explain a refusal.
	Reasons []string `json:"reasons,omitempty"`
}

func (n *Node) onOKToStop(w http.ResponseWriter, r *http.Request) {
	id := cmp.Or(r.URL.Query().Get("node"), n.cfg.NodeID)
	check := StopCheck{Node: id, Reasons: n.stopObstacles(r.Context(), id)}
	status := http.StatusServiceUnavailable
	if check.OK = len(check.Reasons) == 0; check.OK {
		status = http.StatusOK
	}
	answer(w, status, check)
}

// stopObstacles says why a node must not stop now. Anything that cannot be confirmed is an obstacle.
func (n *Node) stopObstacles(ctx context.Context, id string) []string {
	nodes := n.configured()
	nodes[n.cfg.NodeID] = true
	for _, other := range n.known() {
		nodes[other] = true
	}
	ids := slices.Sorted(maps.Keys(nodes))
	if _, registered := n.meta.Get(replication.NodeKey(id)); !registered && !nodes[id] {
		return []string{fmt.Sprintf("there is no node %q in the cluster (nodes: %s)", id, strings.Join(ids, ", "))}
	}
	s := n.survey(ctx, ids)
	unavailable := s.unavailable()
	var obstacles []string
	for _, g := range n.host.Groups() {
		if why := n.groupObstacle(g, id, s, unavailable); why != "" {
			obstacles = append(obstacles, why)
		}
	}
	return obstacles
}

func (n *Node) groupObstacle(g *replication.Group, id string, s *survey, unavailable map[string]string) string {
	r, ok := s.groups[g.ID()]
	if leader := g.Status().Leader; !ok && s.outdated[leader] {
		return fmt.Sprintf("group %d is led by %s, whose version cannot report on its replicas; "+
			"move it to an upgraded voter with holdfast cluster transfer", g.ID(), leader)
	}
	if !ok {
		return fmt.Sprintf("group %d has no reachable leader", g.ID())
	}
	margin := membership.Without(n.cfg.MembershipRules(), r.Members, id, unavailable)
	if margin.Healthy >= margin.Needed {
		return ""
	}
	why := fmt.Sprintf("group %d would have %d of the %d healthy voters it needs", g.ID(), margin.Healthy, margin.Needed)
	if len(margin.Problems) > 0 {
		why += " (" + strings.Join(margin.Problems, "; ") + ")"
	}
	return why
}
