package storage

// LimitBlocks keeps the cached blocks within limit bytes, given the current Stats of all stores. Call it from one
// goroutine whenever their memtables may have changed, and not after Close.
//
// Pebble has one capacity for blocks and memtables, so blocks would otherwise fill the space that is reserved for
// flushes that fall behind. Reading a backlog once is enough for that.
func (s *Shared) LimitBlocks(limit int64, stores []Stats) {
	unused := s.cache.MaxSize() - limit
	for i := range stores {
		unused -= int64(stores[i].MemTableBytes + stores[i].SpareMemTableBytes)
	}
	if s.releaseUnused != nil {
		s.releaseUnused() // first, because both reservations together would empty the cache
	}
	s.releaseUnused = s.cache.Reserve(int(max(unused, 0)))
}
