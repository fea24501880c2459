package node

import (
	"maps"
	"math"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication/placement"
)

// placementGauges returns the figures that this node reports for placement and for the status.
func (n *Node) placementGauges() cluster.Gauges {
	loads := &loadCache{measure: n.front.Load, loads: make(map[uint32]cachedLoad)}
	return cluster.Gauges{
		Free:     n.freeWithoutArchiveLog,
		Load:     loads.get,
		SlowDisk: n.slowDiskWarning,
	}
}

// freeWithoutArchiveLog returns the free space above the reserve, and whether that is known. It counts the log that is kept
// for archivers as free, because that gives way to everything else.
func (n *Node) freeWithoutArchiveLog() (int64, bool) {
	s := n.disk.Status()
	kept, _ := n.host.ArchiveLog()
	return s.Free - s.MinFree + kept, s.Free >= 0
}

// spareWithoutArchiveLog does the same for disk.Guard.Spare.
func (n *Node) spareWithoutArchiveLog() int64 {
	kept, _ := n.host.ArchiveLog()
	return min(n.disk.Spare(), math.MaxInt64-kept) + kept
}

func (n *Node) slowDiskWarning() string { return n.diskSpeed.Read().Warning(n.cfg.NodeID) }

// A load is reused for reuseFactor times as long as it took to measure, up to maxReuse. Measuring is slower the more
// streams a group has, and surveys may come many times a second.
const (
	reuseFactor = 50
	maxReuse    = 2 * time.Second
)

type loadCache struct {
	measure func(group uint32) (placement.Load, bool)

	mu    sync.Mutex
	loads map[uint32]cachedLoad // guarded by mu
}

type cachedLoad struct {
	load  placement.Load
	until time.Time
}

func (c *loadCache) get(group uint32) (placement.Load, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	start := time.Now()
	maps.DeleteFunc(c.loads, func(_ uint32, l cachedLoad) bool { return start.After(l.until) })
	if l, ok := c.loads[group]; ok {
		return l.load, true
	}
	load, ok := c.measure(group)
	if ok {
		c.loads[group] = cachedLoad{load, time.Now().Add(min(reuseFactor*time.Since(start), maxReuse))}
	}
	return load, ok
}
