package replication

import (
	"math"
	"sync/atomic"

	"go.uber.org/zap"
)

// Every replica keeps the entries that an archiver (archivers.go) has not stored yet, as far as its node has space.

const (
	// MaxArchiveLog bounds the log that a node keeps only for archivers, because a start reads all of it.
	MaxArchiveLog = 8 << 30
	// ArchiveLogReserve is the part of Config.Spare that this log never uses. It is above tightSpare, so the log is gone
	// before anything else has to give way.
	ArchiveLogReserve = 2 * tightSpare
)

// archiveLog is the part of a replica's log that it would have compacted without the archivers.
type archiveLog struct {
	bytes atomic.Int64
	// abandoned is the highest position for which the replica has run out of space.
	abandoned atomic.Uint64
}

// ArchiveLogBytes returns the size of the log that this replica keeps only for archivers.
func (g *Group) ArchiveLogBytes() int64 { return g.replica.Load().archiveLog.bytes.Load() }

// ArchiveLog returns the size of the log that this node keeps only for archivers, and its limit. The log may take half of
// the space that would be spare without it, after ArchiveLogReserve.
func (h *Host) ArchiveLog() (bytes, limit int64) {
	for _, g := range h.Groups() {
		bytes += g.ArchiveLogBytes()
	}
	if h.cfg.Spare == nil {
		return bytes, MaxArchiveLog
	}
	free := min(h.cfg.Spare()-ArchiveLogReserve, 2*MaxArchiveLog)
	return bytes, min(max(free+bytes, 0)/2, MaxArchiveLog)
}

// archiveFrom returns the first entry that the log must keep for archivers, or math.MaxUint64. An archiver compares its last
// entry, so that one stays too. A position before the start of the log keeps all of it, because the archiver may be further
// than this node knows.
func (g *Group) archiveFrom(r *replica) uint64 {
	from := uint64(math.MaxUint64)
	for _, row := range g.host.archiversWithin(ArchiverExpiry) {
		if position := max(row.Stored[g.id], 1); position > r.archiveLog.abandoned.Load() {
			from = min(from, position)
		}
	}
	return from
}

// measureArchiveLog updates the size of the log that the replica keeps only for archivers, and returns archiveFrom.
func (in *instance) measureArchiveLog() (from uint64) {
	r := in.replica
	from = in.group.archiveFrom(r)
	var bytes int64
	if through := r.logStore.Deferred(); through >= from {
		after := r.log.BytesFrom(through + 1) // first, so that an append in between cannot make the result negative
		bytes = max(r.log.BytesFrom(from)-after, 0)
	}
	r.archiveLog.bytes.Store(bytes)
	return from
}

// limitArchiveLog stops keeping the log for the archiver that is furthest behind, if the node is over its limit. The
// largest log of the node goes first. The next compaction frees the space.
func (in *instance) limitArchiveLog() {
	from := in.measureArchiveLog()
	own, host := in.replica.archiveLog.bytes.Load(), in.group.host
	total, limit := host.ArchiveLog()
	if own == 0 || total <= limit {
		return
	}
	isLargest := all(host.Groups(), func(g *Group) bool { return g.ArchiveLogBytes() <= own })
	if !isLargest && own <= limit {
		return
	}
	in.group.log.Warn("the log that is kept for the archiver has outgrown its share of the disk, and is deleted; "+
		"the archive will have a gap unless another replica keeps it",
		zap.Int64("bytes", own), zap.Int64("node_bytes", total), zap.Int64("node_limit", limit))
	in.replica.archiveLog.abandoned.Store(from)
	in.measureArchiveLog()
}

// flushNewArchiver takes a snapshot of the metadata group after an archiver has appeared. Otherwise a node could compact its
// logs after a crash, before it has applied the archiver's row again.
func (in *instance) flushNewArchiver() {
	unflushed := &in.group.host.archivers.unflushed
	if in.group.id == Metadata && unflushed.Swap(false) && in.takeSnapshot() != nil {
		unflushed.Store(true)
	}
}
