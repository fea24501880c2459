package node

import (
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage"
)

// Blocks and memtables each get a share of the memory, within these bounds.
const (
	blockShare    = 16
	minBlockBytes = 8 << 20
	maxBlockBytes = 128 << 20

	memTableShare    = 8
	minMemTableBytes = 2 << 20
	maxMemTableTotal = 2 << 30
)

// cacheSizes divides memory between the stores of a node. Sizes are in bytes.
type cacheSizes struct {
	budget   int64 // of the whole node
	memTable int64 // one memtable
	blocks   int64 // left for blocks when every group is busy
	total    int64 // blocks and memtables: Pebble charges both to the cache
}

// sizeCaches returns the sizes for a node with this much memory and this many event groups.
func sizeCaches(memory int64, groups int) cacheSizes {
	// Each store, including that of the metadata group, keeps an active memtable and one that is being flushed or
	// awaits reuse. One store at a time may fall behind with its flushes without taking space from the blocks.
	memTables := int64(2*(groups+1) + storage.DefaultMemTables - 2)
	c := cacheSizes{
		budget:   memory,
		memTable: min(memory/memTableShare, maxMemTableTotal) / memTables,
		blocks:   min(max(memory/blockShare, minBlockBytes), maxBlockBytes),
	}
	c.memTable = min(max(c.memTable, minMemTableBytes), storage.DefaultMemTableSize)
	c.total = c.blocks + memTables*c.memTable
	return c
}

// openCaches creates the caches that all groups share and returns the configuration of their stores.
func (n *Node) openCaches() storage.Config {
	budget := n.cfg.memoryBudget()
	if limit := physicalMemory(); budget > limit {
		n.log.Warn("--memory is more than the container or machine has; the node may be killed under load",
			zap.Int64("memory_bytes", budget), zap.Int64("available_bytes", limit))
	}
	n.caches = sizeCaches(budget, n.cfg.Groups)
	n.shared = storage.NewShared(n.caches.total, 0)
	n.log.Debug("sized the storage caches", zap.Int64("block_bytes", n.caches.blocks),
		zap.Int64("memtable_bytes", n.caches.memTable), zap.Int64("total_bytes", n.caches.total))
	return storage.Config{Shared: n.shared, MemTableSize: int(n.caches.memTable)}
}

func (n *Node) collectCache(e emitter) {
	s := n.shared.Stats()
	e.counter("block_cache_hits_total", "Reads of table blocks served from the cache.", float64(s.Hits))
	e.counter("block_cache_misses_total", "Reads of table blocks that went to a file.", float64(s.Misses))
	e.gauge("memory_budget_bytes", "The value of --memory, or its default.", float64(n.caches.budget))
	e.gauge("block_cache_bytes", "Size of the cached blocks.", float64(s.Bytes))
	e.gauge("block_cache_capacity_bytes", "Limit on cached blocks and memtables together.", float64(n.caches.total))
}
