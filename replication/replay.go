package replication

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/fsm"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// This file serves the continuous archive, which copies the log of a group and later applies it outside the cluster.

// AppliedEntry returns an entry that this replica has applied. The caller must not change its data. The error wraps
// seglog.ErrNotFound if the log no longer has the entry, and seglog.ErrDamaged if the entry is corrupt.
func (g *Group) AppliedEntry(index uint64) (e seglog.Entry, err error) {
	r := g.replica.Load() // if it is replaced meanwhile, its log returns seglog.ErrClosed
	if r.isPlaceholder() || g.Damage() != nil || r.store.Applied().Index < index {
		return e, fmt.Errorf("the replica has not applied entry %d, or is out of service", index)
	}
	err = r.log.Get(index, &e) // logStore.GetLog would turn a corrupt entry into a no-op
	return e, err
}

// NewReplay returns a function that applies committed entries to a store, with the state machine of the replicas. It skips
// the entries that the store has, and rejects a gap, which the state machine would not notice. The store keeps references to
// the data of the entries.
func NewReplay(store *storage.Store) func([]seglog.Entry) error {
	machine, last := fsm.New(store, nil, unobserved{}, zap.NewNop()), store.Applied().Index
	return func(entries []seglog.Entry) error {
		var logs []*raft.Log
		for _, e := range entries {
			if e.Index <= last {
				continue
			}
			last++
			if e.Index != last {
				return fmt.Errorf("entry %d is missing", last)
			}
			if t := raft.LogType(e.Type); t == raft.LogCommand || t == raft.LogConfiguration {
				logs = append(logs, &raft.Log{Index: e.Index, Term: e.Term, Type: t, Data: e.Data})
			}
		}
		for _, response := range machine.ApplyBatch(logs) {
			// Any other error is the outcome of its entry on every replica.
			if err, ok := response.(error); ok && errors.Is(err, record.ErrUnknownOutcome) {
				return err
			}
		}
		return nil
	}
}

// unobserved is the fsm.Group of a replay.
type unobserved struct{}

func (unobserved) StateChanged()      {}
func (unobserved) ApplyFailed(error)  {}
func (unobserved) DeferCommits() bool { return true }
