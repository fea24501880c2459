package writeback

import "cmp"

// Config bounds the Buffers of a Pool. Zero fields other than Bytes take the defaults.
type Config struct {
	// Bytes bounds the memory of all Buffers together. With 0, none opens.
	Bytes int
	// MinShare is the least memory that a Buffer opens with. Default 256 KiB.
	MinShare int
	// BusyChanges is how many changes within a second make a Buffer busy. Default 1,024.
	BusyChanges int
}

// maxRedoLogBytes bounds the redo logs of a Pool together, and so the time that a new leader takes to load them.
const maxRedoLogBytes = 4 << 20

// A Pool divides memory among Buffers. It is not safe for concurrent use.
type Pool struct {
	cfg   Config
	open  int
	bytes int
}

// NewPool returns a Pool without Buffers.
func NewPool(cfg Config) *Pool {
	cfg.MinShare, cfg.BusyChanges = cmp.Or(cfg.MinShare, 256<<10), cmp.Or(cfg.BusyChanges, 1024)
	return &Pool{cfg: cfg}
}

// mayOpen reports whether another Buffer may open. The open Buffers shrink to make space for it at their next Flush.
func (p *Pool) mayOpen() bool {
	return p.cfg.Bytes/(p.open+1) >= p.cfg.MinShare
}

// memoryShare returns the memory limit of an open Buffer that uses the given bytes.
func (p *Pool) memoryShare(used int) int {
	return max(min(p.cfg.Bytes/p.open, p.cfg.Bytes-p.bytes+used), p.cfg.MinShare)
}

// redoLogShare returns the size limit of one redo log.
func (p *Pool) redoLogShare() int { return min(p.cfg.Bytes/2, maxRedoLogBytes) / p.open }
