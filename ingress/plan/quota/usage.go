package quota

// Usage is what the streams of all accounts take on this node, and what their max_bytes reserve, in bytes.
type Usage struct {
	Memory, Store                 uint64
	ReservedMemory, ReservedStore uint64
}

// Usage reads what has changed in this node's replicas, with or without limits. The streams of a replica that cannot be
// read keep their last sizes.
func (l *Ledger) Usage() Usage {
	_ = l.Sync() // as in Run
	l.mu.Lock()
	defer l.mu.Unlock()
	var used [kinds]uint64
	var reserved [kinds]sum
	for _, g := range l.groups {
		for _, e := range g.streams {
			if !e.foreign {
				used[e.kind] += uint64(e.stored + e.storedSaved)
				reserved[e.kind].add(e.reserved().server)
			}
		}
	}
	return Usage{
		Memory: used[memory], Store: used[file], ReservedMemory: reserved[memory].low, ReservedStore: reserved[file].low,
	}
}
