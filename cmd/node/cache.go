package node

import (
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage"
)

// openCaches creates the caches that all groups share and returns the configuration of their stores.
func (n *Node) openCaches() storage.Config {
	n.caches = n.cfg.CacheSizes()
	n.shared = storage.NewShared(n.caches.Total, 0)
	n.log.Debug("sized the storage caches", zap.Int64("block_bytes", n.caches.Blocks),
		zap.Int64("memtable_bytes", n.caches.MemTable), zap.Int64("total_bytes", n.caches.Total))
	return storage.Config{Shared: n.shared, MemTableSize: int(n.caches.MemTable)}
}

func (n *Node) collectCache(e emitter) {
	s := n.shared.Stats()
	e.counter("block_cache_hits_total", "Reads of table blocks served from the cache.", float64(s.Hits))
	e.counter("block_cache_misses_total", "Reads of table blocks that went to a file.", float64(s.Misses))
	e.gauge("memory_budget_bytes", "The value of --memory, or its default.", float64(n.caches.Budget))
	e.gauge("block_cache_bytes", "Size of the cached blocks.", float64(s.Bytes))
	e.gauge("block_cache_capacity_bytes", "Limit on cached blocks and memtables together.", float64(n.caches.Total))
}
