package node

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/storage"
)

// limitBlockCache keeps blocks out of the memory that the memtables leave unused, until ctx ends. An operator who has
// set --memory wants that memory used.
func (n *Node) limitBlockCache(ctx context.Context) {
	const interval, idleRounds = 250 * time.Millisecond, 40
	if n.cfg.Memory > 0 {
		return
	}
	var applied, round uint64
	task.Every(ctx, interval, func() bool {
		if now := n.view.Applied(); now != applied || round%idleRounds == 0 {
			applied = now
			var stores []storage.Stats
			var diskBytes uint64
			for _, g := range n.host.Groups() {
				stats := g.Reader().Stats()
				stores = append(stores, stats)
				diskBytes += stats.DiskBytes
			}
			n.shared.LimitBlocks(config.BlockLimit(diskBytes), stores)
		}
		round++
		return true
	})
}
