package logstore

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// lazyBytes is the size above which an entry is read only to be sent. Raft's 512 entries of this size fill one append.
const lazyBytes = 8 << 10

// Lazy is a Store as one Raft instance reads it.
//
// For each append, Raft reads a fixed number of entries whatever their size, and the transport sends those that fit in a
// frame. For a follower that is far behind on large entries, a leader would hold hundreds of megabytes and read each
// entry many times. So GetLog returns a placeholder for a large entry that is applied and no longer in memory, and Load
// reads those that are sent. The state machine skips applied entries, and Raft uses only the index and term of the rest.
type Lazy struct {
	*Store

	started atomic.Bool
}

// Start enables placeholders. Call it after raft.NewRaft, which searches the log for configurations.
func (z *Lazy) Start() { z.started.Store(true) }

// GetLog implements raft.LogStore. A placeholder is a command without data.
//
// The first entry counts as deleted once it is only retained. An empty replica is then sent a snapshot, and does not have
// to replay a log that may be far larger than the state.
func (z *Lazy) GetLog(index uint64, l *raft.Log) error {
	if index == 1 && z.Deferred() != 0 {
		return raft.ErrLogNotFound
	}
	if z.started.Load() && z.log.ReadSize(index) > lazyBytes && index <= z.state.Applied().Index {
		if term, err := z.log.Term(index); err == nil {
			*l = raft.Log{Index: index, Term: term, Type: raft.LogCommand}
			return nil
		}
	}
	return z.Store.GetLog(index, l)
}

// Load replaces placeholders with their entries until the data has reached limit bytes, and returns the entries before
// the next placeholder. limit must be positive. It fails if the log has been compacted since they were read.
func (z *Lazy) Load(entries []*raft.Log, limit int) ([]*raft.Log, error) {
	size := 0
	for i, e := range entries {
		if e.Type == raft.LogCommand && len(e.Data) == 0 {
			if size >= limit {
				return entries[:i], nil
			}
			if err := z.Store.GetLog(e.Index, e); err != nil {
				return nil, err
			}
		}
		size += len(e.Data)
	}
	return entries, nil
}
