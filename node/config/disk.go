package config

import (
	"cmp"
	"fmt"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/disk"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// leastReserve returns the free space that a node needs when it begins to reject publishes. It frees nothing until it has
// flushed its memtables, because the log must keep their entries. That takes one memtable per replica and one whose flush
// has begun. Before that, a new log segment may take its whole size at once.
func (s *Settings) leastReserve() int64 {
	replicas := s.plannedReplicas()
	memTable := sizeCaches(s.MemoryBudget(), replicas).MemTable
	const mib = 1 << 20
	need := cmp.Or(s.SegmentSize, seglog.DefaultSegmentSize) + int64(replicas+1)*memTable
	return (need + mib - 1) / mib * mib
}

// raiseReserve raises a --disk-min-free with which the node could not recover from low disk space. 0 stays, because it
// asks for no reserve.
func (s *Settings) raiseReserve() {
	least := s.leastReserve()
	if s.DiskMinFree == 0 || int64(s.DiskMinFree) >= least {
		return
	}
	level := zap.WarnLevel
	if s.DiskMinFree == disk.DefaultMinFree {
		level = zap.InfoLevel // the default is sized for one group
	}
	s.Logger.Log(level, "--disk-min-free is too small to flush buffered writes when the disk runs low; raising it",
		zap.Int("configured_bytes", s.DiskMinFree), zap.String("raised_to", fmt.Sprint(least>>20, "MiB")))
	s.DiskMinFree = int(least)
}
