package config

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

// CacheSizes divides memory between the stores of a node. Sizes are in bytes.
type CacheSizes struct {
	Budget   int64 // of the whole node
	MemTable int64 // one memtable
	Blocks   int64 // left for blocks when every group is busy
	Total    int64 // blocks and memtables: Pebble charges both to the cache
}

// sizeCaches returns the sizes for a node with this much memory and this many event groups.
func sizeCaches(memory int64, groups int) CacheSizes {
	// Each store, including that of the metadata group, keeps an active memtable and one that is being flushed or
	// awaits reuse. One store at a time may fall behind with its flushes without taking space from the blocks.
	memTables := int64(2*(groups+1) + storage.DefaultMemTables - 2)
	c := CacheSizes{
		Budget:   memory,
		MemTable: min(memory/memTableShare, maxMemTableTotal) / memTables,
		Blocks:   min(max(memory/blockShare, minBlockBytes), maxBlockBytes),
	}
	c.MemTable = min(max(c.MemTable, minMemTableBytes), storage.DefaultMemTableSize)
	c.Total = c.Blocks + memTables*c.MemTable
	return c
}

// CacheSizes divides the memory budget, and warns if it is more than the machine has.
func (s *Settings) CacheSizes() CacheSizes {
	budget := s.MemoryBudget()
	if limit := physicalMemory(); budget > limit {
		s.Logger.Warn("--memory is more than the container or machine has; the node may be killed under load",
			zap.Int64("memory_bytes", budget), zap.Int64("available_bytes", limit))
	}
	return sizeCaches(budget, s.Groups)
}
