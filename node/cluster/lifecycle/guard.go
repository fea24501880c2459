package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// A guard fails a node that belongs to another cluster, has the ID of another live node, or was evicted by a recovery.
type guard struct {
	cfg   *config.Settings
	log   *zap.Logger
	host  *replication.Host
	peers *cluster.Peers
	view  *cluster.View
	fail  func(error)
	ready func() bool
}

const (
	// foreignTick is how often a node checks its peers' cluster IDs, until one matches.
	foreignTick = 250 * time.Millisecond
	// foreignWindow is how long after its start a node that serves may still exit because of another cluster.
	foreignWindow = 5 * time.Second
)

// failIfForeign fails the node if its data directory belongs to another cluster than its configured peers: at least one
// of them has another cluster ID, and none has this node's. One wrong peer therefore cannot stop a whole cluster. Only
// --peers and --join count. A node that contacts this one, or appears once this one serves, is rejected and logged.
func (g *guard) failIfForeign(ctx context.Context) {
	if g.host.ClusterID() == "" {
		return
	}
	began := time.Now()
	task.Every(ctx, foreignTick, func() bool {
		if time.Since(began) > foreignWindow && g.ready() {
			return false
		}
		ours, foreign := g.checkFixedPeers(ctx)
		if g.peers.Gossip() != nil {
			here, there := g.checkGossipPeers(ctx)
			ours, foreign = ours || here, foreign+there
		}
		if ours || foreign == "" {
			return !ours
		}
		g.fail(config.NewError(
			"--data-dir",
			fmt.Sprintf("%s belongs to cluster %q, but the other nodes belong to a different one: %s",
				g.cfg.DataDir, g.host.ClusterID(), foreign),
			"use this node's directory from that cluster, an empty --data-dir to join it as a new node, or other addresses",
		))
		return false
	})
}

// checkFixedPeers reports whether a node in --peers belongs to this cluster, and the error from one that does not.
func (g *guard) checkFixedPeers(ctx context.Context) (ours bool, foreign string) {
	for id := range g.cfg.FixedPeers {
		if id == g.cfg.NodeID {
			continue
		}
		_, err := g.view.Ask(ctx, id, cluster.CallIdentity, nil)
		switch {
		case err == nil:
			ours = true
		case errors.Is(err, transport.ErrOtherCluster):
			foreign = err.Error()
		}
	}
	return ours, foreign
}

// checkGossipPeers does the same for gossip members and the --join seeds.
func (g *guard) checkGossipPeers(ctx context.Context) (ours bool, foreign string) {
	for _, m := range g.peers.Gossip().Members() {
		own := m.NodeID != g.cfg.NodeID && m.Tags.ClusterID == g.host.ClusterID()
		livePeer := own && m.Status == discovery.Alive
		ours = ours || livePeer
	}
	members := slices.Collect(maps.Keys(g.view.Configured()))
	if err := g.peers.Gossip().ForeignSeed(ctx, g.cfg.Join, members); err != nil {
		foreign = strings.Join(strings.Fields(err.Error()), " ")
	}
	return ours, foreign
}

// duplicateTick is how often a node checks for a duplicate of its ID.
const duplicateTick = 250 * time.Millisecond

// failIfDuplicate fails the node if another live node has its ID. The node that the others are connected to continues.
// That is the older one, unless it was silent when the newer one started.
func (g *guard) failIfDuplicate(ctx context.Context) {
	task.Every(ctx, duplicateTick, func() bool {
		problem := g.describeDuplicate()
		if problem != "" {
			g.fail(config.NewError(
				"--node-id", problem, "give this node a unique id, or stop the other one",
			))
		}
		return problem == ""
	})
}

// describeDuplicate reports where another node with this node's ID runs, or returns "".
func (g *guard) describeDuplicate() string {
	if g.peers.Gossip() != nil {
		if c, ok := g.peers.Gossip().Twin(); ok {
			return fmt.Sprintf("%s is in use by another live node, whose gossip address is %s", g.cfg.NodeID, c.Other)
		}
	}
	t, ok := g.host.Transport().Twin()
	if !ok || g.inContactWithLeader() {
		return ""
	}
	return fmt.Sprintf("%s is in use by another live node, which %s is connected to at %s", g.cfg.NodeID, t.Peer, t.Other)
}

// inContactWithLeader reports whether the metadata leader is in contact with this process. If two processes are each
// rejected by some nodes, as after a partition, that one continues. Being the leader proves nothing for a sole voter.
func (g *guard) inContactWithLeader() bool {
	leader := g.host.Group(replication.Metadata).Status().Leader
	return leader != "" && (leader != g.cfg.NodeID || g.view.Voters(replication.Metadata) > 1)
}

// maxReminderPause bounds the pause between two calls to an evicted node. A node that returns unnoticed keeps running
// for at most that long.
const maxReminderPause = time.Minute

// A presence is the evidence that a node is running.
type presence struct {
	alive    time.Time // since when it has been alive in gossip, or zero
	accepted bool      // it has a connection to this node
}

// A reminder schedules repeated calls to a node: with growing pauses, and at once when the node returns.
type reminder struct {
	next  time.Time
	pause time.Duration
	last  presence
}

// takeDueCall reports whether a call is due, and if so schedules the next one.
func (r *reminder) takeDueCall(now time.Time, s presence) bool {
	newlyAlive := !s.alive.IsZero() && !s.alive.Equal(r.last.alive)
	newlyAccepted := s.accepted && !r.last.accepted
	if newlyAlive || newlyAccepted {
		r.next, r.pause = now, 0
	}
	r.last = s
	if now.Before(r.next) {
		return false
	}
	r.pause = min(max(removedTick, 2*r.pause), maxReminderPause)
	r.next = now.Add(r.pause)
	return true
}

// notifyEvicted notifies the nodes that this node's recovery evicted, in case they return with their old data. Together
// they would otherwise continue as a second cluster.
func (g *guard) notifyEvicted(ctx context.Context) {
	g.callRepeatedly(ctx, g.host.GivenUp(), g.presenceOf, func(ctx context.Context, id, server string) error {
		_, err := g.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallGivenUp, []byte(server))
		return err
	})
}

// callRepeatedly calls the node of each server on a reminder's schedule, until ctx ends.
func (g *guard) callRepeatedly(
	ctx context.Context, servers []string, presenceOf func(id string) presence,
	call func(_ context.Context, id, server string) error,
) {
	reminders := make(map[string]*reminder)
	task.Every(ctx, removedTick, func() bool {
		for _, server := range servers {
			id, _, _ := strings.Cut(server, "/")
			if reminders[server] == nil {
				reminders[server] = &reminder{}
			}
			if !reminders[server].takeDueCall(time.Now(), presenceOf(id)) {
				continue
			}
			ctx, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
			err := call(ctx, id, server)
			cancel()
			if err != nil { // it has not returned
				g.log.Debug("cannot reach an evicted node", zap.String("replica", server), zap.Error(err))
			}
		}
		return len(servers) > 0
	})
}

// presenceOf returns the evidence that a node is running.
func (g *guard) presenceOf(id string) presence {
	var s presence
	for _, m := range g.peers.Members() {
		if m.NodeID == id && m.Status == discovery.Alive {
			s.alive = m.Since
		}
	}
	s.accepted = slices.ContainsFunc(g.host.Transport().Peers(), func(p transport.PeerStats) bool {
		return p.NodeID == id && p.Accepted
	})
	return s
}

// onEvicted serves CallGivenUp. It fails this node if it has the evicted replica, but not if it has only the same node
// ID.
func (g *guard) onEvicted(_ context.Context, by string, _ uint32, payload []byte) ([]byte, error) {
	for _, group := range g.host.Groups() {
		if group.Server() == string(payload) {
			g.fail(config.NewError(
				"--data-dir",
				fmt.Sprintf("%s belongs to node %s, which was evicted when its cluster was recovered by %s",
					g.cfg.DataDir, g.cfg.NodeID, by),
				"restart with an empty --data-dir to rejoin; the old directory is left unchanged",
			))
		}
	}
	return nil, nil
}
