package node

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Rounds run every FastTick while a node waits for a decision, and for hurryFor after the membership changed.
const hurryFor = 3 * time.Second

// sighting is what this node remembers of another one.
type sighting struct {
	alive bool
	since time.Time
	fails []time.Time // lately
}

// flapWindow is how long a failure counts against a node.
const flapWindow = 10 * time.Minute

// control decides, as leader of group 0, who is to be in the groups, and brings
// the groups that this node leads there.
func (n *Node) control(ctx context.Context) {
	var (
		version       uint64
		last, changed time.Time
	)
	task.Every(ctx, cluster.FastTick, func() bool {
		if row, _ := n.meta.Get(cluster.MembershipKey); row.Version != version {
			version, changed = row.Version, time.Now()
		}
		queries := n.scaling.takeQueries()
		if len(queries) == 0 && time.Since(changed) > hurryFor && time.Since(last) < cluster.MembershipTick-cluster.FastTick/2 {
			return true
		}
		last = time.Now()
		n.govern(ctx, n.gather(), queries)
		for _, g := range n.host.Groups() {
			n.step(ctx, g)
		}
		n.finishRestore(ctx)
		n.spread(ctx)
		n.prune()
		return true
	})
}

// gather joins what gossip and the registry know of the nodes.
func (n *Node) gather() []membership.Node {
	now := time.Now()
	seen, stopping := make(map[string]bool), make(map[string]bool)
	note := func(id string, alive bool, since time.Time) {
		s := n.sightings[id]
		if s == nil {
			s = &sighting{alive: alive, since: since}
			n.sightings[id] = s
		}
		if s.alive != alive {
			if !alive && !stopping[id] { // a graceful shutdown is no failure
				s.fails = append(s.fails, now)
			}
			s.alive, s.since = alive, since
		}
		s.fails = slices.DeleteFunc(s.fails, func(t time.Time) bool { return now.Sub(t) > flapWindow })
		seen[id] = true
	}
	for _, m := range n.peers.Members() {
		stopping[m.NodeID] = m.Tags.Draining
		note(m.NodeID, m.Status == discovery.Alive, m.Since)
	}
	for id := range n.cfg.FixedPeers {
		note(id, true, n.state.Started())
	}
	desired, _ := n.view.Desired()
	for _, id := range desired.Voters { // of a founder that never registered nothing else may tell
		if !seen[id] {
			note(id, id == n.cfg.NodeID, now)
		}
	}
	n.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
		if id := strings.TrimPrefix(r.Key, replication.NodePrefix); !seen[id] {
			note(id, id == n.cfg.NodeID, now) // known, and not heard of since this node began to look
		}
		return true
	})
	maps.DeleteFunc(n.sightings, func(id string, _ *sighting) bool { return !seen[id] })
	var out []membership.Node
	for id := range seen {
		s := n.sightings[id]
		if id == n.cfg.NodeID {
			s.alive = true
		}
		leaving := n.view.Leaving(id)
		out = append(out, membership.Node{
			ID: id, Alive: s.alive, For: now.Sub(s.since), Flaps: len(s.fails), Stopping: stopping[id], Leaving: leaving,
		})
	}
	return out
}
