package node

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
)

// tellAddress tells the others where this node's replicas are, while no leader reaches them: its address may be
// another one than before, and what it registers needs a leader.
func (n *Node) tellAddress(ctx context.Context) {
	task.Every(ctx, removedTick, func() bool {
		if n.host.ClusterID() == "" || n.host.Group(replication.Metadata).Status().Replicating {
			return true
		}
		for _, id := range n.peers.Live() {
			if id == n.cfg.NodeID {
				continue
			}
			// Who does not answer is told again in a moment.
			_, _ = n.view.Ask(ctx, id, cluster.CallMoved, []byte(n.view.RaftAddr()))
		}
		return true
	})
}

// onMoved keeps what a registered node told. It is believed only while gossip hears nobody of that name, so that
// a second node with the id of a live one cannot take its place.
func (n *Node) onMoved(_ context.Context, from string, _ uint32, payload []byte) ([]byte, error) {
	if !config.HasPort(string(payload)) {
		return nil, config.NewError("--raft-advertise", "is not an address: "+string(payload), "give host:port")
	}
	if _, ok := n.meta.Get(replication.NodeKey(from)); ok {
		n.peers.SetAddress(from, string(payload))
	}
	return nil, nil
}
