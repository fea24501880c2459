package storage

// Stats describes one store, for metrics and health checks.
type Stats struct {
	DiskBytes      uint64 // files of the database
	MemTableBytes  uint64 // not flushed yet
	CompactionDebt uint64 // bytes that compactions still have to move
	Flushes        int64
	Compactions    int64
	ReadAmp        int // tables that a read may have to look at
	// MissingPayloads counts the records that were stored without a payload since Open, because the message that they link
	// to was missing.
	MissingPayloads uint64
	// SpareMemTableBytes are those of flushed memtables that are still read, or kept for reuse.
	SpareMemTableBytes uint64
}

// Stats returns the current statistics, or zeros once the store is closed.
func (s *Store) Stats() Stats {
	h, err := s.acquireWithoutDeferred()
	if err != nil {
		return Stats{}
	}
	defer s.release(h)
	m := h.db.Metrics()
	return Stats{
		DiskBytes:      m.DiskSpaceUsage(),
		MemTableBytes:  m.MemTable.Size,
		CompactionDebt: m.Compact.EstimatedDebt,
		Flushes:        m.Flush.Count,
		Compactions:    m.Compact.Count,
		ReadAmp:        m.ReadAmp(),

		MissingPayloads:    s.missingPayloads.Load(),
		SpareMemTableBytes: m.MemTable.ZombieSize,
	}
}

// CacheStats describes a shared block cache.
type CacheStats struct {
	Hits, Misses int64
	Bytes        int64 // of cached blocks
}

// Stats returns the current statistics of the block cache. It must not be called after Close.
func (s *Shared) Stats() CacheStats {
	m := s.cache.Metrics()
	return CacheStats{Hits: m.Hits, Misses: m.Misses, Bytes: m.Size}
}
