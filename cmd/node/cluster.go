package node

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Keys of group 0 that belong to the membership of the cluster.
const (
	membershipKey = "membership"
	foundersKey   = "founders"
	leavePrefix   = "leave/" // node id follows; the value is the incarnation that is to go
)

// Kinds of transport calls between nodes.
const (
	// callIdentity answers with the node's incarnation: what founders without gossip tell each other.
	callIdentity = replication.FirstFreeKind + iota
	// callMember answers, at the leader of group 0, whether a replica is in any group; see isMember.
	callMember
	// callCluster answers with the id of the cluster that the node belongs to, empty without one.
	callCluster
	// callBegun answers whether the node holds the first configuration of a cluster; see onBegun.
	callBegun
	// callMoved tells a node the Raft address of the caller, who hears no leader; see onMoved.
	callMoved
	// callAcceptClock tells a group's leader that the wall clocks are right; see onAcceptClock.
	callAcceptClock
	// callGivenUp tells a node that its replica was given up by the caller; see onGivenUp.
	callGivenUp
	// callGroups answers with the number of groups that the node was given; see agree.
	callGroups
	// callReport answers with the groups that the node leads and whether it is stopping; see survey.
	callReport
	// callPending answers, at the leader of group 0, which change of voters the caller should wait for.
	callPending
	// callTransfer asks the leader of a group to transfer it; see forwardTransfer.
	callTransfer
)

// membershipTick is how often decisions are taken and steps are made.
const membershipTick = 500 * time.Millisecond

// Rounds run every hurriedTick while a node waits for a decision, and for hurryFor after the membership changed.
const (
	hurriedTick = 100 * time.Millisecond
	hurryFor    = 3 * time.Second
)

// changeTimeout bounds one change of a group's configuration.
const changeTimeout = 10 * time.Second

// sighting is what this node remembers of another one.
type sighting struct {
	alive bool
	since time.Time
	fails []time.Time // lately
}

// flapWindow is how long a failure counts against a node.
const flapWindow = 10 * time.Minute

// peers returns the members that gossip knows.
func (n *Node) peers() []discovery.Member {
	if p := n.members.Load(); p != nil {
		return *p
	}
	return nil
}

// known are the ids of the nodes that gossip or the configuration names.
func (n *Node) known() []string {
	var out []string
	for _, m := range n.peers() {
		if m.Status == discovery.Alive {
			out = append(out, m.NodeID)
		}
	}
	for id := range n.cfg.FixedPeers {
		out = append(out, id)
	}
	return out
}

// seesMember reports whether gossip knows a node that belongs to a cluster.
func (n *Node) seesMember() bool {
	return slices.ContainsFunc(n.peers(), func(m discovery.Member) bool {
		return m.Status == discovery.Alive && m.Tags.ClusterID != ""
	})
}

// resolve finds the Raft address of a node that gossip or the configuration names, or that told it: one that
// moved is let in by gossip only when its old address has been dead for long. What a node said whom gossip does
// not hear any more counts no more; the registry is asked then, and lastHeard.
func (n *Node) resolve(id string) (string, bool) {
	for _, m := range n.peers() {
		if m.NodeID == id && m.Status == discovery.Alive && m.Tags.RaftAddr != "" {
			return m.Tags.RaftAddr, true
		}
	}
	if addr, ok := n.cfg.FixedPeers[id]; ok {
		return addr, true
	}
	return addressIn(&n.told, id)
}

// lastHeard is the Raft address that gossip heard of a node last. It is for one that has just started, so that its
// registry is empty, and that gossip shuts out for a second process of its id: without an address of anybody it
// would never be told that it is one too many.
func (n *Node) lastHeard(id string) (string, bool) { return addressIn(&n.heard, id) }

func addressIn(m *sync.Map, id string) (string, bool) {
	addr, _ := m.Load(id)
	text, _ := addr.(string)
	return text, text != ""
}

// register keeps this node's row true while it is a member of every group, and says its
// cluster in gossip; what its incarnation is if that was lost, too, once its row says it.
func (n *Node) register(ctx context.Context) {
	tagged, named, version := false, !n.host.Lost(), BuildVersion()
	var last time.Time
	task.Every(ctx, hurriedTick, func() bool {
		if n.scaling.registered.Load() && time.Since(last) < membershipTick { // readiness waits for the first time
			return true
		}
		last = time.Now()
		if !tagged && n.gossip != nil && n.host.ClusterID() != "" {
			err := n.setTags(func(t *discovery.Tags) { t.ClusterID = n.host.ClusterID() })
			tagged = err == nil
		}
		ctx, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		row := replication.NodeRow{
			Raft: n.raftAddr(), Serf: n.serfAddr(), NATS: n.hub.AdvertisedClientAddr(), Route: n.hub.RouteAddr(),
			Admin: n.cfg.AdminAddr(), Version: version, Feature: n.cfg.MaxFeatureLevel(),
		}
		if err := n.host.Register(ctx, row); err != nil {
			n.log.Debug("not registered yet", zap.Error(err))
			return true
		}
		if !n.scaling.registered.Load() {
			n.raiseNow(ctx)
		}
		n.scaling.registered.Store(true)
		if !named {
			named = !n.host.Lost() && (n.gossip == nil ||
				n.setTags(func(t *discovery.Tags) { t.Incarnations = n.host.Incarnation() }) == nil)
		}
		return true
	})
}

// setTags changes this node's gossip tags, unless it is stopping: a broadcast that gossip can no longer finish would
// hold up the exit until it times out.
func (n *Node) setTags(change func(*discovery.Tags)) error {
	if n.scaling.stopping.Load() {
		return discovery.ErrStopped
	}
	return n.gossip.SetTags(change)
}

// holds says whether a replica is in the configuration that it has.
func holds(st replication.Status, server string) bool {
	return slices.ContainsFunc(st.Members, func(m replication.Member) bool { return m.Server == server })
}

// control decides, as leader of group 0, who is to be in the groups, and brings
// the groups that this node leads there.
func (n *Node) control(ctx context.Context) {
	var (
		version       uint64
		last, changed time.Time
	)
	task.Every(ctx, hurriedTick, func() bool {
		if row, _ := n.meta.Get(membershipKey); row.Version != version {
			version, changed = row.Version, time.Now()
		}
		queries := n.scaling.takeQueries()
		if len(queries) == 0 && time.Since(changed) > hurryFor && time.Since(last) < membershipTick-hurriedTick/2 {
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
	for _, m := range n.peers() {
		stopping[m.NodeID] = m.Tags.Draining
		note(m.NodeID, m.Status == discovery.Alive, m.Since)
	}
	for id := range n.cfg.FixedPeers {
		note(id, true, n.started)
	}
	desired, _ := n.desired()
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
		leaving := n.leaving(id)
		out = append(out, membership.Node{
			ID: id, Alive: s.alive, For: now.Sub(s.since), Flaps: len(s.fails), Stopping: stopping[id], Leaving: leaving,
		})
	}
	return out
}

// leaving says whether the present incarnation of a node is to leave.
func (n *Node) leaving(id string) bool {
	row, ok := n.meta.Get(leavePrefix + id)
	if !ok || len(row.Value) == 0 {
		return ok
	}
	present := n.replica(id, replication.Metadata)
	return present == "" || present == string(row.Value) // nobody knows of another one
}

// replica returns the replica that a node has now in a group, "" if nobody knows, or if that
// one was given up: the node must come back with another one.
func (n *Node) replica(id string, group uint32) string {
	server := n.newestReplica(id, group)
	if slices.Contains(n.host.GivenUp(), server) {
		return ""
	}
	return server
}

// newestReplica is the replica that was heard of last, "" if nobody knows. The registry knows those that replaced
// damaged ones; gossip knows of a data directory that is a new one as a whole, of a node that is alive: what it
// remembers of another one may be older than the registry. A founder that died before it registered may be known
// from the first configuration alone.
func (n *Node) newestReplica(id string, group uint32) string {
	if id == n.cfg.NodeID {
		return n.host.Group(group).Server()
	}
	row, at, err := replication.Row[replication.NodeRow](n.host.Meta(), replication.NodeKey(id))
	registered := ""
	if err == nil && at.Version != 0 {
		registered = row.Servers[group]
	}
	for _, m := range n.peers() {
		if m.NodeID == id && m.Tags.Incarnations != "" &&
			(registered == "" || m.Status == discovery.Alive && m.Tags.Incarnations != row.Incarnation) {
			return id + "/" + m.Tags.Incarnations
		}
	}
	for _, m := range n.host.Group(group).Status().Members {
		if registered == "" && m.Node == id {
			return m.Server
		}
	}
	return registered
}

// desired returns the row of the membership; without one, what group 0 has.
func (n *Node) desired() (membership.Desired, uint64) {
	var d membership.Desired
	row, ok := n.meta.Get(membershipKey)
	if ok && json.Unmarshal(row.Value, &d) == nil {
		return d, row.Version
	}
	for _, m := range n.host.Group(replication.Metadata).Status().Members {
		if m.Voter {
			d.Voters = append(d.Voters, m.Node)
		}
	}
	slices.Sort(d.Voters)
	return d, row.Version
}
