package replication

import (
	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// The transport asks these functions how fast it may send data to a new replica (Config.MoveRate).

// snapshotRate returns the limit, in bytes per second, on a snapshot to a replica of this group; 0 means none. Only copies
// that the group can do without are limited.
func (g *Group) snapshotRate(to raft.ServerAddress) int64 {
	h := g.host
	if g.id == Metadata || !h.sparse.Load() {
		return 0
	}
	row, _, _ := Row[placement.Row](h.meta, PlacementKey(g.id)) // an unreadable row limits nothing
	if node, _ := transport.NodeOf(to); row.Balancing(node) {
		return h.cfg.MoveRate
	}
	return 0
}

// replayRate is snapshotRate for a copy that is made from the log. It limits only the entries before the latest applied
// configuration change, normally the one that added the replica, so that the copy ends however busy the group is.
func (g *Group) replayRate(to raft.ServerAddress, index uint64) int64 {
	if !g.host.sparse.Load() || index >= g.replica.Load().applied().ConfIndex {
		return 0
	}
	return g.snapshotRate(to)
}
