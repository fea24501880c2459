package fsm

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/replication/planted"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Snapshots is the group's snapshot store.
type Snapshots interface {
	// Local returns the snapshot of this replica's own state.
	Local() raft.FSMSnapshot
	// Activate switches the store to an installed snapshot.
	Activate(io.ReadCloser) error
}

// Group receives the events of a Machine. Its methods run on Raft's goroutine and must not block.
type Group interface {
	// StateChanged is called after a configuration, meta rows or a snapshot have been applied.
	StateChanged()
	// ApplyFailed is called once, with the error that stopped the Machine.
	ApplyFailed(error)
	// DeferCommits reports whether the store may delay its writes to Pebble, to combine them. That suits a state that is
	// rarely read, as on a follower of a stream group.
	DeferCommits() bool
}

// Position is how far a state has applied the log.
type Position struct {
	Index, Term uint64
	Fence       record.Fence
	ConfIndex   uint64 // the entry that holds the group's configuration
}

// Machine implements raft.BatchingFSM. Raft calls it from one goroutine; Applied, Wait and Stop are safe from any.
type Machine struct {
	store     *storage.Store
	snapshots Snapshots
	group     Group
	log       *zap.Logger

	batch   *storage.Batch
	pending Position // includes the open batch

	observers observers

	mu       sync.Mutex    // guards the fields below
	applied  Position      // as of the last commit
	advanced chan struct{} // closed by the next commit; nil without waiters
	failed   error
	closed   bool
}

var _ raft.BatchingFSM = (*Machine)(nil)

// New returns a Machine that continues from the applied position of store.
func New(store *storage.Store, snaps Snapshots, group Group, log *zap.Logger) *Machine {
	f := &Machine{store: store, snapshots: snaps, group: group, log: log, batch: store.NewBatch()}
	f.Reload()
	return f
}

// Reload reads the position from the store. Call it after activating another state while Raft is not running.
func (f *Machine) Reload() {
	a := f.store.Applied()
	f.pending = Position{Index: a.Index, Term: a.Term, Fence: a.Fence, ConfIndex: a.ConfIndex}
	f.publishPosition()
}

func (f *Machine) publishPosition() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applied = f.pending
	if f.advanced != nil {
		close(f.advanced)
		f.advanced = nil
	}
}

// Applied returns the position of the last commit.
func (f *Machine) Applied() Position {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.applied
}

// Wait returns when the entry at index, which must be a command or a configuration, is applied.
func (f *Machine) Wait(ctx context.Context, index uint64) error {
	for {
		f.mu.Lock()
		if f.applied.Index >= index {
			f.mu.Unlock()
			return nil
		}
		if f.closed {
			f.mu.Unlock()
			return fmt.Errorf("wait for entry %d: %w", index, record.ErrClosed)
		}
		if f.advanced == nil {
			f.advanced = make(chan struct{})
		}
		moved := f.advanced
		f.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Close makes Wait fail for entries that are not applied. Raft must have stopped.
func (f *Machine) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	if f.advanced != nil {
		close(f.advanced)
		f.advanced = nil
	}
}

// fail stops the Machine and reports the first such error to the group. It returns err.
func (f *Machine) fail(err error) error {
	f.mu.Lock()
	first := f.failed == nil
	if first {
		f.failed = err
	}
	f.mu.Unlock()
	if first {
		f.log.Error("cannot apply the log; stopping the state machine", zap.Error(err))
		f.group.ApplyFailed(err)
	}
	return err
}

// Stop makes all later calls by Raft fail with err. The state stays as the last commit left it.
func (f *Machine) Stop(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed == nil {
		f.failed = err
	}
}

func (f *Machine) stopError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed
}

// Apply implements raft.FSM; Raft uses ApplyBatch.
func (f *Machine) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. Each response is nil or an error.
func (f *Machine) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	err := f.stopError()
	for done := 0; err == nil && done < len(logs); {
		count, observed := f.observers.firstObserved(logs[done:])
		err = f.applyEntries(logs[done:done+count], out[done:])
		done += count
		if err == nil && observed != nil && f.pending.Index == logs[done-1].Index {
			f.observers.notify(*observed, f.store)
		}
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", record.ErrUnknownOutcome, err)
		for i := range out {
			out[i] = err
		}
	}
	return out
}

func (f *Machine) applyEntries(logs []*raft.Log, out []any) error {
	start := f.pending.Index
	var changed bool
	var latestTime int64
	for i, l := range logs {
		if l.Index <= f.pending.Index {
			continue
		}
		var err error
		switch l.Type {
		case raft.LogConfiguration:
			changed = true
			f.batch.SetConf(l.Index, l.Data)
			f.pending.ConfIndex = l.Index
		case raft.LogCommand:
			var e result
			e, err = f.applyCommand(l)
			out[i] = e.response
			latestTime = max(latestTime, e.time)
			changed = changed || e.wroteRows
		default:
			err = fmt.Errorf("%w: Raft entry of type %v", record.ErrFormat, l.Type)
		}
		if err != nil {
			f.batch.Reset()
			return f.fail(fmt.Errorf("entry %d of term %d: %w", l.Index, l.Term, err))
		}
		f.pending.Index, f.pending.Term = l.Index, l.Term
	}
	if f.pending.Index == start {
		return nil
	}
	f.batch.SetApplied(f.pending.Index, f.pending.Term, f.pending.Fence, latestTime)
	commit := f.batch.Commit
	if f.group.DeferCommits() {
		commit = f.batch.CommitDeferred
	}
	if err := commit(); err != nil {
		return f.fail(fmt.Errorf("commit of entry %d: %w", f.pending.Index, err))
	}
	f.publishPosition()
	if changed {
		f.group.StateChanged()
	}
	return nil
}

// result is the outcome of one entry.
type result struct {
	response  any   // nil or an error, the same on every replica
	time      int64 // cluster time of an envelope
	wroteRows bool  // meta rows changed
}

func (f *Machine) applyCommand(l *raft.Log) (result, error) {
	t, err := command.TypeOf(l.Data)
	if err != nil {
		return result{}, err
	}
	if t == command.EntryMeta {
		return f.applyMeta(l)
	}
	e, err := command.ParseEnvelope(l.Data)
	if err != nil {
		return result{}, err
	}
	if !planted.NoFence && !f.pending.Fence.Admits(e.Fence, e.Base, l.Term) {
		return result{response: staleError(f.pending.Fence, &e, l.Term)}, nil
	}
	f.pending.Fence = e.Fence
	return result{time: e.Time}, Write(f.batch, &e)
}

func staleError(at record.Fence, e *command.Envelope, term uint64) error {
	return fmt.Errorf("%w: envelope %v on %v in term %d, applied last %v",
		record.ErrStalePlan, e.Fence, e.Base, term, at)
}

// applyMeta applies a conditional write of meta rows, in any group. A row's version is the index of the entry that wrote it.
// A retry of a write that was already applied succeeds and changes nothing.
func (f *Machine) applyMeta(l *raft.Log) (result, error) {
	m, err := command.ParseMetaBatch(l.Data)
	if err != nil {
		return result{}, err
	}
	retry, err := f.alreadyApplied(&m)
	if retry || err != nil {
		return result{}, err
	}
	for _, c := range m.Conditions {
		row, err := f.batch.Meta(c.Key)
		if err != nil {
			return result{}, err
		}
		if row.Version != c.Version {
			return result{response: fmt.Errorf("%w: row %q has version %d, not %d",
				record.ErrConflict, c.Key, row.Version, c.Version)}, nil
		}
	}
	for _, w := range m.Writes {
		if w.Value == nil {
			f.batch.DeleteMeta(w.Key)
			continue
		}
		f.batch.PutMeta(record.MetaRow{Key: w.Key, Value: w.Value, Version: l.Index, Author: m.Proposal})
	}
	return result{wroteRows: len(m.Writes) > 0}, nil
}

// alreadyApplied reports whether a row that m puts has m's proposal ID. Deleted rows have no ID, so a write that only
// deletes counts as applied if all its rows are gone.
func (f *Machine) alreadyApplied(m *command.MetaBatch) (bool, error) {
	gone := len(m.Writes) > 0
	for _, w := range m.Writes {
		row, err := f.batch.Meta(w.Key)
		if err != nil {
			return false, err
		}
		if w.Value != nil && row.Version != 0 && row.Author == m.Proposal {
			return true, nil
		}
		gone = gone && w.Value == nil && row.Version == 0
	}
	return gone, nil
}

// Snapshot implements raft.FSM: the state database is its own snapshot.
func (f *Machine) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.stopError(); err != nil {
		return nil, err
	}
	return f.snapshots.Local(), nil
}

// Restore implements raft.FSM: it activates the snapshot that was just installed.
func (f *Machine) Restore(rc io.ReadCloser) error {
	if err := f.stopError(); err != nil {
		return err
	}
	if err := f.snapshots.Activate(rc); err != nil {
		return f.fail(fmt.Errorf("activate an installed snapshot: %w", err))
	}
	f.batch = f.store.NewBatch()
	f.Reload()
	f.group.StateChanged()
	f.log.Info("installed a snapshot", zap.Uint64("applied", f.pending.Index), zap.Time("at", time.Now()))
	return nil
}
