package replication

import (
	"cmp"

	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// A node that holds many replicas gives each of them smaller buffers and less idle traffic.

// Buffers are the sizes of a replica's largest buffers, in bytes.
type Buffers struct {
	MemTable int
	LogTail  int64
	// SmallLog quarters the log on disk: its segments, and its trailing entries after a snapshot.
	SmallLog bool
}

// smallLogPart is the ratio of a log's usual size to that with Buffers.SmallLog.
const smallLogPart = 4

// scaleToReplicaCount adapts a group's configuration to a node that holds this many replicas of stream groups. It may shrink
// the log. With placement rows it also sets the memory buffers and, unless they were customized, Raft's timeouts.
func (h *Host) scaleToReplicaCount(c *groupConfig, id uint32, replicas int) {
	b := Buffers{MemTable: c.Store.MemTableSize, LogTail: c.Log.TailBytes}
	if h.cfg.Buffers != nil {
		b = h.cfg.Buffers(replicas)
	}
	if b.SmallLog && id != Metadata {
		const small = seglog.DefaultSegmentSize / smallLogPart
		c.Log.SmallSegments, c.Retention = min(cmp.Or(c.Log.SmallSegments, small), small), c.Retention.forSmallLog()
	}
	if !h.sparse.Load() {
		return
	}
	c.Store.MemTableSize, c.Log.TailBytes = b.MemTable, b.LogTail
	if id != Metadata && (c.Timeouts == LAN() || c.Timeouts == timeoutsFor(h.cfg.Groups)) {
		c.Timeouts = timeoutsFor(replicas)
	}
}

// timeoutsFor returns the default timeouts of a node that holds this many replicas of stream groups.
func timeoutsFor(replicas int) Timeouts {
	t := LAN()
	if replicas > fewGroups {
		t.Commit = idleCommit
	}
	return t
}
