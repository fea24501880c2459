package replication

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// catchUp keeps a non-voter from storing entries faster than it applies them. A leader sees only what a replica has
// stored. It would promote one with seconds of entries to apply, all held in memory, and could transfer leadership to it.
// Voters never wait, because commits may depend on them.
type catchUp struct {
	// waitApplied returns when the command at index is applied.
	waitApplied func(ctx context.Context, index uint64) error
	limit       time.Duration   // of one wait
	stopped     context.Context //nolint:containedctx // ends with the Raft instance, whose calls have no context
	voter       atomic.Bool

	previous uint64 // the last command of the previous append, or 0; used only by Raft's main goroutine
}

// beforeStoring waits until the previous append is applied, if it is committed.
func (c *catchUp) beforeStoring(logs []*raft.Log, commit uint64) {
	if c.previous != 0 && c.previous <= commit && !c.voter.Load() {
		ctx, cancel := context.WithTimeout(c.stopped, c.limit)
		_ = c.waitApplied(ctx, c.previous) // the entries are stored in any case
		cancel()
	}
	c.previous = 0
	for _, l := range logs {
		if l.Type == raft.LogCommand {
			c.previous = l.Index
		}
	}
}
