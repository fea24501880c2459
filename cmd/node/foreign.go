package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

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
func (n *Node) refuseForeign(ctx context.Context) {
	if n.host.ClusterID() == "" {
		return
	}
	began := time.Now()
	task.Every(ctx, foreignTick, func() bool {
		if time.Since(began) > foreignWindow && len(n.readiness()) == 0 {
			return false
		}
		ours, foreign := n.foreignPeers(ctx)
		if gossiping := n.gossip != nil; gossiping {
			here, there := n.foreignMembers(ctx)
			ours, foreign = ours || here, foreign+there
		}
		if ours || foreign == "" {
			return !ours
		}
		n.onFatal(config.NewError(
			"--data-dir",
			fmt.Sprintf("%s belongs to cluster %q, but the other nodes belong to a different one: %s",
				n.cfg.DataDir, n.host.ClusterID(), foreign),
			"use this node's directory from that cluster, an empty --data-dir to join it as a new node, or other addresses",
		))
		return false
	})
}

// foreignPeers asks the peers of a fixed membership: whether one is of this cluster, and
// what one of another one says.
func (n *Node) foreignPeers(ctx context.Context) (ours bool, foreign string) {
	for id := range n.cfg.FixedPeers {
		if id == n.cfg.NodeID {
			continue
		}
		_, err := n.view.Ask(ctx, id, cluster.CallIdentity, nil)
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
func (n *Node) foreignMembers(ctx context.Context) (ours bool, foreign string) {
	for _, m := range n.gossip.Members() {
		own := m.NodeID != n.cfg.NodeID && m.Tags.ClusterID == n.host.ClusterID()
		ours = ours || own && m.Status == discovery.Alive
	}
	if err := n.gossip.ForeignSeed(ctx, n.cfg.Join); err != nil {
		foreign = strings.Join(strings.Fields(err.Error()), " ")
	}
	return ours, foreign
}
