package replication

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/clock"
)

// The archive time dates the entries of every group, the cuts of an archive, and the restore_at of the trail. It is the
// cluster clock of the metadata group without its offset, so a minority of wrong wall clocks cannot move it.

// risingTime makes a node's readings of the cluster clock rise strictly. That clock stands still or steps back a little
// when it is corrected, and an entry must still be dated after every earlier reading.
type risingTime struct{ last atomic.Int64 }

func (r *risingTime) next(reading int64) int64 {
	for {
		last, next := r.last.Load(), reading
		if reading <= last && time.Duration(last-reading) <= clock.DefaultTolerance {
			next = last + 1
		}
		if r.last.CompareAndSwap(last, next) {
			return next
		}
	}
}

// ArchiveTime returns the archive time, and how far the cluster clock is ahead of it. Until the cluster clock runs, it
// follows the median of the wall clocks.
func (h *Host) ArchiveTime() (now time.Time, offset time.Duration) {
	meta := h.meta.group.Load()
	if meta == nil {
		return h.cfg.Clock.Wall().UTC(), 0
	}
	c := meta.Clock()
	reading, running := c.Now()
	if !running {
		reading = c.Health().Median
	}
	ahead := c.Timeline().Ahead()
	return time.Unix(0, h.archiveTime.next(reading)-ahead).UTC(), time.Duration(ahead)
}

// ArchiveTime returns a moment after every entry that this node has appended, and before every later one.
func (t *Term) ArchiveTime() time.Time {
	now, _ := t.instance.group.host.ArchiveTime()
	return now
}

// dateEntries replaces the wall time that Raft has given to a leader's new entries.
func (h *Host) dateEntries(logs []*raft.Log) {
	now, _ := h.ArchiveTime()
	for _, l := range logs {
		l.AppendedAt = now
	}
}
