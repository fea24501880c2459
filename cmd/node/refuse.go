package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// refuseTick is how often a node looks whether it is one too many.
	refuseTick = 250 * time.Millisecond
	// removedTick is how often a node without a leader asks whether it was removed.
	removedTick = time.Second
	// meetTick is how often a node dials those to which it has no connection: two processes with one node id are
	// told apart by the nodes that hear one of them.
	meetTick = time.Second
)

// Answers to CallMember.
const (
	isIn      = "in"
	isOut     = "out"
	isRemoved = "removed" // out of the metadata group, and an operator, or the node itself, wanted that; see standing
)

// refuseTwin ends this node if another live one has its id. The one that the others hear goes on: that is the one
// that was there first, unless it was silent when the second one came.
func (n *Node) refuseTwin(ctx context.Context) {
	task.Every(ctx, refuseTick, func() bool {
		problem := n.twin()
		if problem != "" {
			n.onFatal(config.NewError(
				"--node-id", problem, "give this node a unique id, or stop the other one",
			))
		}
		return problem == ""
	})
}

// twin says who has this node's id and where; empty if nobody does.
func (n *Node) twin() string {
	if n.gossip != nil {
		if c, ok := n.gossip.Twin(); ok {
			return fmt.Sprintf("%s is in use by another live node, whose gossip address is %s", n.cfg.NodeID, c.Other)
		}
	}
	t, ok := n.host.Transport().Twin()
	if !ok || n.heardByLeader() {
		return ""
	}
	return fmt.Sprintf("%s is in use by another live node, which %s is connected to at %s", n.cfg.NodeID, t.Peer, t.Other)
}

// heardByLeader says that the leader of the metadata group is in contact with this process: of two processes that
// are each refused by some of the others, as after a partition, that one goes on. A sole voter leads whoever
// hears it, so its being the leader proves nothing.
func (n *Node) heardByLeader() bool {
	leader := n.host.Group(replication.Metadata).Status().Leader
	return leader != "" && (leader != n.cfg.NodeID || n.view.Voters(replication.Metadata) > 1)
}

// meet keeps a connection to every other node, also where no group needs one.
func (n *Node) meet(ctx context.Context) {
	task.Every(ctx, meetTick, func() bool {
		ids := n.peers.Live()
		n.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
			ids = append(ids, strings.TrimPrefix(r.Key, replication.NodePrefix))
			return true
		})
		slices.Sort(ids)
		for _, id := range slices.Compact(ids) {
			if id != n.cfg.NodeID && !n.view.Leaving(id) {
				n.host.Transport().Meet(id)
			}
		}
		return true
	})
}

// refuseRemoved ends a node that was taken out of its cluster, also one that was not there then and comes back
// with its old data: its replica of the metadata group is in it no more, the others go or are gone, and what they
// hold is old.
func (n *Node) refuseRemoved(ctx context.Context) {
	task.Every(ctx, removedTick, func() bool {
		g := n.host.Group(replication.Metadata)
		st := g.Status()
		if n.host.ClusterID() == "" || st.Replicating && cluster.HasReplica(st, g.Server()) || n.parting.Load() {
			return true
		}
		if n.askStanding(ctx, g.Server()) != isRemoved || n.parting.Load() {
			return true
		}
		n.onFatal(config.NewError(
			"--data-dir",
			fmt.Sprintf("%s belongs to node %s, which was removed from its cluster", n.cfg.DataDir, n.cfg.NodeID),
			"restart with an empty --data-dir to rejoin; the old directory is left unchanged",
		))
		return false
	})
}

// askStanding sends CallMember to the other nodes until the leader of group 0 replies. It returns "" if none does.
func (n *Node) askStanding(ctx context.Context, server string) string {
	for _, id := range n.peers.Live() {
		if id == n.cfg.NodeID {
			continue
		}
		b, err := n.view.Ask(ctx, id, cluster.CallMember, []byte(server))
		if err == nil {
			return string(b)
		}
	}
	return ""
}
