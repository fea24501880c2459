package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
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
	// foreignTick is how often a node looks whether the others are of its cluster, until one is.
	foreignTick = 250 * time.Millisecond
	// foreignWindow is how long after its start a node that serves may still exit because of another cluster.
	foreignWindow = 5 * time.Second
)

// refuseForeign ends a node whose data directory belongs to another cluster than those
// that its configuration leads it to: if some of them say so and none is of its own. One
// wrong peer does not take a whole cluster down. Only --peers and --join count: a node that
// contacts this one, or that appears once this one serves, is rejected and logged.
func (g *guard) refuseForeign(ctx context.Context) {
	if g.host.ClusterID() == "" {
		return
	}
	began := time.Now()
	task.Every(ctx, foreignTick, func() bool {
		if time.Since(began) > foreignWindow && g.ready() {
			return false
		}
		ours, foreign := g.foreignPeers(ctx)
		if g.peers.Gossip() != nil {
			here, there := g.foreignMembers(ctx)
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

// foreignPeers asks the peers of a fixed membership: whether one is of this cluster, and
// what one of another one says.
func (g *guard) foreignPeers(ctx context.Context) (ours bool, foreign string) {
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

// foreignMembers asks gossip the same.
func (g *guard) foreignMembers(ctx context.Context) (ours bool, foreign string) {
	for _, m := range g.peers.Gossip().Members() {
		own := m.NodeID != g.cfg.NodeID && m.Tags.ClusterID == g.host.ClusterID()
		ours = ours || own && m.Status == discovery.Alive
	}
	if err := g.peers.Gossip().ForeignSeed(ctx, g.cfg.Join); err != nil {
		foreign = strings.Join(strings.Fields(err.Error()), " ")
	}
	return ours, foreign
}

// refuseTick is how often a node looks whether it is one too many.
const refuseTick = 250 * time.Millisecond

// refuseTwin ends this node if another live one has its id. The one that the others hear goes on: that is the one
// that was there first, unless it was silent when the second one came.
func (g *guard) refuseTwin(ctx context.Context) {
	task.Every(ctx, refuseTick, func() bool {
		problem := g.twin()
		if problem != "" {
			g.fail(config.NewError(
				"--node-id", problem, "give this node a unique id, or stop the other one",
			))
		}
		return problem == ""
	})
}

// twin says who has this node's id and where; empty if nobody does.
func (g *guard) twin() string {
	if g.peers.Gossip() != nil {
		if c, ok := g.peers.Gossip().Twin(); ok {
			return fmt.Sprintf("%s is in use by another live node, whose gossip address is %s", g.cfg.NodeID, c.Other)
		}
	}
	t, ok := g.host.Transport().Twin()
	if !ok || g.heardByLeader() {
		return ""
	}
	return fmt.Sprintf("%s is in use by another live node, which %s is connected to at %s", g.cfg.NodeID, t.Peer, t.Other)
}

// heardByLeader says that the leader of the metadata group is in contact with this process: of two processes that
// are each refused by some of the others, as after a partition, that one goes on. A sole voter leads whoever
// hears it, so its being the leader proves nothing.
func (g *guard) heardByLeader() bool {
	leader := g.host.Group(replication.Metadata).Status().Leader
	return leader != "" && (leader != g.cfg.NodeID || g.view.Voters(replication.Metadata) > 1)
}
