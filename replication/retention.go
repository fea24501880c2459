package replication

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/planted"
)

// Retention says when snapshots are taken, and how much log trails them. The constants of the same names describe the
// fields.
type Retention struct {
	MinTrailing, MaxTrailing uint64 // entries
	TrailingBytes            int64
	LogMaxBytes              int64
	SnapshotAge              time.Duration
	SnapshotCheck            time.Duration
	InstallKeep              time.Duration
	InstallLogBytes          int64
}

// DefaultRetention returns the Retention of a stream group.
func DefaultRetention() Retention {
	return Retention{
		MinTrailing: MinTrailing, MaxTrailing: MaxTrailing, TrailingBytes: TrailingBytes,
		LogMaxBytes: LogMaxBytes, SnapshotAge: SnapshotAge, SnapshotCheck: SnapshotCheck,
		InstallKeep: InstallKeep, InstallLogBytes: InstallLogBytes,
	}
}

// MetaRetention returns the Retention of the metadata group, whose state is tiny and is snapshotted often.
func MetaRetention() Retention {
	r := DefaultRetention()
	r.LogMaxBytes, r.TrailingBytes = MetaLogMaxBytes, MetaLogMaxBytes/4
	return r
}

func (r Retention) validate() error {
	switch {
	// The proposals in flight are limited to half of MinTrailing, which must therefore not be too small. A follower
	// whose log reaches past a snapshot that it is sent can leave hashicorp/raft v1.8.0 stuck (issue 697).
	case r.MinTrailing < lowestTrailing || r.MaxTrailing < r.MinTrailing:
		return fmt.Errorf(
			"trailing entries are %d to %d, want at least %d and an order",
			r.MinTrailing,
			r.MaxTrailing,
			lowestTrailing,
		)
	case r.TrailingBytes < 0 || r.LogMaxBytes <= 0:
		return fmt.Errorf(
			"trailing bytes are %d, log bytes %d, want positive ones",
			r.TrailingBytes,
			r.LogMaxBytes,
		)
	case r.SnapshotAge <= 0 || r.SnapshotCheck <= 0:
		return fmt.Errorf("snapshot age is %v, check %v, want positive ones", r.SnapshotAge, r.SnapshotCheck)
	case r.InstallKeep <= 0 || r.InstallLogBytes < r.LogMaxBytes:
		return fmt.Errorf("snapshots are kept for %v and %d bytes of log, want a positive time and at least %d",
			r.InstallKeep, r.InstallLogBytes, r.LogMaxBytes)
	}
	return nil
}

// forLowDisk returns the Retention that applies while disk space is low.
func (r Retention) forLowDisk() Retention {
	r.SnapshotAge = min(r.SnapshotAge, ShortAge)
	r.TrailingBytes /= lowDiskDivisor
	r.MinTrailing = max(r.MinTrailing/lowDiskMinDivisor, lowestTrailing)
	r.MaxTrailing = max(r.MaxTrailing/lowDiskDivisor, lowestTrailing)
	return r
}

// forSmallLog is r for a replica with Buffers.SmallLog.
func (r Retention) forSmallLog() Retention {
	r.TrailingBytes /= smallLogPart
	r.LogMaxBytes = max(r.LogMaxBytes/smallLogPart, 1)
	r.MinTrailing = max(r.MinTrailing/smallLogPart, lowestTrailing)
	return r
}

// keepLogShort takes a snapshot whenever the log is too large or the last snapshot too old, which bounds the replay at
// a restart. It also persists changed high-water marks, and frees log that is no longer needed.
func (g *Group) keepLogShort(ctx context.Context) {
	tick := time.NewTicker(g.cfg.Retention.SnapshotCheck)
	defer tick.Stop()
	var bytesAfterSnapshot int64 // the size of the log right after the last snapshot, less what was released since
	var resumed *replica
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		in := g.instance.Load()
		if in == nil {
			continue
		}
		in.sealMarks()
		if planted.EarlyCut {
			in.compactToApplied()
		}
		r, short := g.currentRetention()
		if resumed != in.replica {
			resumed = in.replica
			in.resumeAfterStart(r)
		}
		bytesAfterSnapshot = max(bytesAfterSnapshot-in.releaseRetainedLog(), 0)
		in.flushNewArchiver()
		if in.snapshotDue(r, bytesAfterSnapshot) {
			if err := in.takeSnapshot(); err != nil {
				g.log.Debug("no snapshot taken", zap.Error(err))
				continue
			}
			g.recordSnapshotTime()
			bytesAfterSnapshot = in.replica.log.Bytes()
		}
		if g.drained.Swap(false) {
			if err := in.shrinkLog(g.cfg.Retention); err != nil {
				g.log.Debug("cannot shrink the log", zap.Error(err))
			}
			bytesAfterSnapshot = min(bytesAfterSnapshot, in.replica.log.Bytes())
		}
		if short {
			if err := in.replica.logStore.Shrink(in.replica.trailingEntries(r)); err != nil {
				g.log.Warn("disk space is low, and the log cannot be compacted", zap.Error(err))
			}
		}
	}
}

// trailingEntries returns how many entries of the replica's log stay after a snapshot. It does not use their mean size,
// which after a change of the load would free more segments than the log can reuse.
func (r *replica) trailingEntries(keep Retention) uint64 {
	if r.log.Bytes() <= keep.TrailingBytes {
		return keep.MaxTrailing
	}
	return min(max(r.log.EntriesWithin(keep.TrailingBytes), keep.MinTrailing), keep.MaxTrailing)
}

// releaseRetainedLog frees the checkpoints and entries that were retained for followers and archivers which no longer need
// them, or for which there is no space. It returns by how many bytes the log has shrunk.
func (in *instance) releaseRetainedLog() int64 {
	r := in.replica
	var err error
	if r.snapshots.TrackFollowers(in.transport.Progress()) {
		err = r.snapshots.RemoveUnused()
	}
	in.limitArchiveLog()
	before := r.log.Bytes()
	if err := errors.Join(err, r.logStore.ResumeCompaction()); err != nil {
		in.group.log.Warn("cannot release the log and snapshot that were retained", zap.Error(err))
	}
	return max(before-r.log.Bytes(), 0)
}

// resumeAfterStart repeats a compaction that was held back before the replica was opened. An idle group would otherwise
// keep that log forever, because it takes no snapshot.
func (in *instance) resumeAfterStart(keep Retention) {
	r := in.replica
	last := r.log.LastIndex()
	through := min(last-min(r.trailingEntries(keep), last), r.store.Pointer().Snapshot.Index)
	if through == 0 || len(in.group.host.archiversWithin(math.MaxInt64)) == 0 {
		return
	}
	if err := r.logStore.DeleteRange(0, through); err != nil {
		in.group.log.Warn("cannot compact the log that was kept for the archiver", zap.Error(err))
	}
}

// compactToApplied is the injected bug planted.EarlyCut.
func (in *instance) compactToApplied() {
	if keep, applied := in.group.cfg.Retention.MinTrailing, in.replica.applied().Index; applied > keep {
		_ = in.replica.log.TruncatePrefix(applied - keep) // the next append reports a failed log
	}
}

// currentRetention returns the Retention that applies now, and whether disk space is low.
func (g *Group) currentRetention() (r Retention, short bool) {
	if f := g.host.cfg.Short; f != nil && f() {
		return g.cfg.Retention.forLowDisk(), true
	}
	return g.cfg.Retention, false
}

// snapshotDue reports whether there are new entries, and either the log is too large and has grown since the last
// snapshot, or that snapshot is too old.
func (in *instance) snapshotDue(r Retention, bytesAfterSnapshot int64) bool {
	position, snap := in.replica.applied(), in.replica.store.Pointer().Snapshot.Index
	if position.Index <= snap {
		return false
	}
	size := in.replica.log.Bytes()
	if size >= r.LogMaxBytes && size-bytesAfterSnapshot >= r.LogMaxBytes/4 {
		return true
	}
	last := in.group.lastSnapshot.Load()
	return last == nil || time.Since(*last) >= r.SnapshotAge
}

// recordSnapshotTime restarts the snapshot's age. It uses the monotonic clock, so a step of the wall clock has no
// effect.
func (g *Group) recordSnapshotTime() {
	now := time.Now()
	g.lastSnapshot.Store(&now)
}

const (
	// A group is quiet while its log grows by less than quietBytes per second. It frees disk space after quietChecks such
	// checks in a row.
	quietBytes  = 1 << 20
	quietChecks = 3
	// A state below this share of Retention.TrailingBytes is cheaper to send than the log that would avoid sending it.
	smallStateShare = 4
	// Below tightSpare bytes of Config.Spare, a group looks for deleted messages tightChecks times as often.
	tightSpare  = 512 << 20
	tightChecks = 5
)

// quietDetector tracks the growth of a log.
type quietDetector struct {
	written   uint64 // bytes, at the last check
	checks    int    // consecutive quiet checks
	reclaimed uint64 // the applied index at the last compaction
}

// update records how many bytes the log has written so far, and reports whether the group has been quiet for long enough.
func (q *quietDetector) update(written uint64, interval time.Duration) bool {
	q.checks++
	grown := written - min(q.written, written)
	if float64(grown) >= quietBytes*interval.Seconds() {
		q.checks = 0
	}
	q.written = written
	return q.checks >= quietChecks
}

// keepStateSmall frees the disk space of deleted messages, while disk space is low or the group is quiet. Pebble
// does that only when much more is written.
func (g *Group) keepStateSmall(ctx context.Context) {
	interval := g.cfg.Retention.forLowDisk().SnapshotAge
	tick, often := time.NewTicker(interval), time.NewTicker(max(interval/tightChecks, 1))
	defer tick.Stop()
	defer often.Stop()
	var q quietDetector
	var reclaimedWhenTight uint64 // the applied index at the last compaction for tightSpare
	for {
		select {
		case <-ctx.Done():
			return
		case <-often.C:
			in, spare := g.instance.Load(), g.host.cfg.Spare
			if in != nil && spare != nil && spare() < tightSpare && in.replica.applied().Index != reclaimedWhenTight {
				reclaimedWhenTight = in.reclaimSpace(ctx)
			}
			continue
		case <-tick.C:
		}
		in := g.instance.Load()
		if in == nil {
			continue
		}
		quiet := q.update(in.replica.log.Stats().BatchBytes, interval)
		_, short := g.currentRetention()
		quietReclaimDue := quiet && q.checks%quietChecks == 0
		if short || (quietReclaimDue && in.replica.applied().Index != q.reclaimed) {
			q.reclaimed = in.reclaimSpace(ctx)
		}
		if quiet && g.id != Metadata {
			g.drained.Store(int64(in.replica.store.Stats().DiskBytes) < g.cfg.Retention.TrailingBytes/smallStateShare)
		}
	}
}

// reclaimSpace frees the disk space of the messages that were deleted up to the index that it returns.
func (in *instance) reclaimSpace(ctx context.Context) uint64 {
	applied := in.replica.applied().Index
	if err := in.replica.store.Reclaim(ctx); err != nil && ctx.Err() == nil {
		in.group.log.Warn("cannot free the disk space of deleted messages", zap.Error(err))
	}
	return applied
}

// shrinkLog frees the log of a quiet group whose state is small. A replica that is behind then gets a snapshot.
func (in *instance) shrinkLog(r Retention) error {
	if in.replica.log.Bytes()-in.replica.archiveLog.bytes.Load() < r.TrailingBytes/smallStateShare {
		return in.replica.log.Trim()
	}
	if err := in.takeSnapshot(); err != nil {
		return err
	}
	return in.replica.logStore.Shrink(in.replica.trailingEntries(r.forLowDisk()))
}
