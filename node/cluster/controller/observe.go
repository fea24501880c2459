package controller

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// nodeHistory is a node's liveness as this node has observed it.
type nodeHistory struct {
	alive bool
	since time.Time
	fails []time.Time // within flapWindow
}

// flapWindow is how long a failure counts against a node.
const flapWindow = 10 * time.Minute

// collectNodes combines the nodes from gossip, the settings and the registry.
func (c *Controller) collectNodes() []membership.Node {
	now := time.Now()
	seen, stopping := make(map[string]bool), make(map[string]bool)
	note := func(id string, alive bool, since time.Time) {
		s := c.histories[id]
		if s == nil {
			s = &nodeHistory{alive: alive, since: since}
			c.histories[id] = s
		}
		if s.alive != alive {
			if !alive && !stopping[id] { // a graceful shutdown is not a failure
				s.fails = append(s.fails, now)
			}
			s.alive, s.since = alive, since
		}
		s.fails = slices.DeleteFunc(s.fails, func(t time.Time) bool { return now.Sub(t) > flapWindow })
		seen[id] = true
	}
	for _, m := range c.peers.Members() {
		stopping[m.NodeID] = m.Tags.Draining
		note(m.NodeID, m.Status == discovery.Alive, m.Since)
	}
	for id := range c.cfg.FixedPeers {
		note(id, true, c.state.Started())
	}
	desired, _ := c.view.Desired()
	for _, id := range desired.Voters { // an initial voter that never registered may appear only here
		if !seen[id] {
			note(id, id == c.cfg.NodeID, now)
		}
	}
	c.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
		if id := strings.TrimPrefix(r.Key, replication.NodePrefix); !seen[id] {
			note(id, id == c.cfg.NodeID, now) // registered, but not seen in gossip
		}
		return true
	})
	maps.DeleteFunc(c.histories, func(id string, _ *nodeHistory) bool { return !seen[id] })
	var out []membership.Node
	for id := range seen {
		s := c.histories[id]
		if id == c.cfg.NodeID {
			s.alive = true
		}
		leaving := c.view.Leaving(id)
		out = append(out, membership.Node{
			ID: id, Alive: s.alive, For: now.Sub(s.since), Flaps: len(s.fails), Stopping: stopping[id], Leaving: leaving,
		})
	}
	return out
}

// surveyAndUpdateNodes surveys the live nodes, and updates the elements of nodes in place with the results. It runs on the
// metadata leader.
func (c *Controller) surveyAndUpdateNodes(ctx context.Context, nodes []membership.Node) *cluster.Survey {
	var alive []string
	for i := range nodes {
		if nodes[i].Alive {
			alive = append(alive, nodes[i].ID)
		}
	}
	s, settings := c.surveyor.Survey(ctx, alive), c.cfg.MembershipRules()
	meta := c.host.Group(replication.Metadata)
	st := meta.Status()
	replicas, leads := cluster.ReplicaStates(meta, st.Members, st.LastLog), time.Since(c.leadingSince)
	for i := range nodes {
		node := &nodes[i]
		node.Stopping = node.Stopping || s.Stopping[node.ID]
		node.Lagging = s.Unreachable[node.ID]
		node.Observe(replicas, leads)
		row, _, _ := replication.Row[replication.NodeRow](c.host.Meta(), replication.NodeKey(node.ID)) // else it is empty
		node.Zone = row.Zone
	}
	layout := c.view.Layout()
	for _, g := range c.host.Groups() {
		if g.ID() != replication.Metadata && !layout.Uniform(g.ID()) {
			continue // its voters are chosen separately
		}
		members := s.Members(g)
		for i := range nodes {
			node := &nodes[i]
			node.Lagging = node.Lagging || !slices.ContainsFunc(members, func(m membership.Member) bool {
				return m.Node == node.ID && m.Problem(settings) == ""
			})
			if s.Leader(g.ID()) == node.ID {
				node.Leads++
			}
		}
	}
	return s
}

// dropUnsupported removes the nodes that are not members yet and do not support the cluster's feature level.
func (c *Controller) dropUnsupported(nodes []membership.Node, in membership.Desired) []membership.Node {
	level := c.view.Level()
	for _, m := range c.peers.Members() {
		if m.Status != discovery.Alive || cluster.MaxLevel(&m) >= level || in.Has(m.NodeID) {
			continue
		}
		c.log.Warn("not adding a node: it does not support the cluster's feature level",
			zap.String("node", m.NodeID), zap.Int("can", cluster.MaxLevel(&m)), zap.Int("feature_level", level))
		nodes = slices.DeleteFunc(nodes, func(o membership.Node) bool { return o.ID == m.NodeID })
	}
	return nodes
}
