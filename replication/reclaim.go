package replication

import (
	"context"
	"time"

	"go.uber.org/zap"
)

const (
	// A group is quiet while its log grows by less than quietBytes per second. It frees disk space after quietChecks such
	// checks in a row.
	quietBytes  = 1 << 20
	quietChecks = 3
	// A state below this share of Retention.TrailingBytes is cheaper to send than the log that would avoid sending it.
	smallStateShare = 4
)

// quietness watches the growth of a log.
type quietness struct {
	written   uint64 // bytes, at the last check
	checks    int    // quiet ones in a row
	reclaimed uint64 // the applied index at the last compaction
}

// check reports whether the group has been quiet for long enough.
func (q *quietness) check(written uint64, interval time.Duration) bool {
	if q.checks++; float64(written-min(q.written, written)) >= quietBytes*interval.Seconds() {
		q.checks = 0
	}
	q.written = written
	return q.checks >= quietChecks
}

// keepStateSmall frees the disk space of deleted messages, while the disk is short of it or the group is quiet. Pebble
// does that only when much more is written.
func (g *Group) keepStateSmall(ctx context.Context) {
	interval := g.cfg.Retention.short().SnapshotAge
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var q quietness
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		in := g.inst.Load()
		if in == nil {
			continue
		}
		quiet, applied := q.check(in.rep.log.Stats().BatchBytes, interval), in.rep.applied().Index
		if _, short := g.retention(); short || quiet && q.checks%quietChecks == 0 && applied != q.reclaimed {
			q.reclaimed = applied
			if err := in.rep.store.Reclaim(ctx); err != nil && ctx.Err() == nil {
				g.log.Warn("cannot free the disk space of deleted messages", zap.Error(err))
			}
		}
		if quiet && g.id != Metadata {
			g.drained.Store(int64(in.rep.store.Stats().DiskBytes) < g.cfg.Retention.TrailingBytes/smallStateShare)
		}
	}
}

// shrinkLog frees the log of a quiet group whose state is small. A replica that is behind then gets a snapshot.
func (in *instance) shrinkLog(r Retention) error {
	if in.rep.log.Bytes() < r.TrailingBytes/smallStateShare {
		return in.rep.log.Trim()
	}
	if err := in.snapshot(); err != nil {
		return err
	}
	return in.rep.logs.Shrink(in.rep.trailing(r.short()))
}
