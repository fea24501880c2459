package logstore

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/planted"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// maxPollGap is the most that one call of WriteBlockedFor adds. A longer gap means that the process was paused.
const maxPollGap = 5 * time.Second

// State is the applied state that the log belongs to. *storage.Store implements it.
type State interface {
	Applied() storage.Applied
	DurableApplied() uint64
	Pointer() storage.Pointer
}

// Group receives the events of a Store.
type Group interface {
	// StoringConfiguration is called before the entry that holds a configuration is written.
	StoringConfiguration(raft.Configuration)
	// StoringEntries is called before entries are written. It may set their AppendedAt.
	StoringEntries([]*raft.Log)
	// RestartRaft is called when Raft's cached end of the log has become wrong.
	RestartRaft(reason string)
	// Corrupt takes this replica out of service before it returns.
	Corrupt(error)
	// Fatal stops the node.
	Fatal(error)
}

// Config holds what a Store needs. All fields are required.
type Config struct {
	Log    *seglog.Log // the caller closes it
	State  State
	Group  Group
	Logger *zap.Logger
	// Boot is the nonce in the IDs of this process's proposals.
	Boot uint64
	// RetainFrom returns the first entry that a follower needs after its snapshot, or math.MaxUint64.
	RetainFrom func() uint64
}

// Store implements raft.LogStore, raft.MonotonicLogStore and raft.StableStore. It is safe for concurrent use.
type Store struct {
	log        *seglog.Log
	state      State
	group      Group
	logger     *zap.Logger
	boot       uint64
	retainFrom func() uint64

	lastStored atomic.Uint64
	deferred   atomic.Uint64 // end of a compaction that retainFrom held back, or 0
	voteTerm   atomic.Uint64 // term of a vote whose candidate has not been set yet
	truncated  atomic.Bool   // a suffix was truncated, and its replacement is not stored yet
	stall      writeStall    // used only by WriteBlockedFor

	mu      sync.Mutex // guards waiters
	waiters map[record.ProposalID]func()
}

var (
	_ raft.LogStore          = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
	_ raft.StableStore       = (*Store)(nil)
)

// New returns a Store on an open log.
func New(c Config) *Store {
	return &Store{
		log: c.Log, state: c.State, group: c.Group, logger: c.Logger, boot: c.Boot, retainFrom: c.RetainFrom,
		waiters: make(map[record.ProposalID]func()),
	}
}

// IsMonotonic implements raft.MonotonicLogStore: entries have no gaps.
func (s *Store) IsMonotonic() bool { return true }

// FirstIndex implements raft.LogStore.
func (s *Store) FirstIndex() (uint64, error) { return s.log.FirstIndex(), nil }

// LastIndex implements raft.LogStore.
func (s *Store) LastIndex() (uint64, error) { return s.log.LastIndex(), nil }

// LastStored returns the last entry that StoreLogs has fsynced. It is 0 before the first one and after a truncation.
func (s *Store) LastStored() uint64 { return s.lastStored.Load() }

// GetLog implements raft.LogStore. It returns raft.ErrLogNotFound unwrapped, because Raft compares it with ==.
//
// Raft panics if it cannot read an entry, so a corrupt entry is returned as a no-op of the same term. That no-op is
// never sent or applied, because Group.Corrupt has taken the replica out of service by then.
func (s *Store) GetLog(index uint64, l *raft.Log) error {
	var e seglog.Entry
	err := s.log.Get(index, &e)
	switch {
	case err == nil:
	case errors.Is(err, seglog.ErrNotFound):
		return raft.ErrLogNotFound
	case errors.Is(err, seglog.ErrDamaged):
		s.group.Corrupt(fmt.Errorf("%w: %w", record.ErrDamaged, err))
		term, err := s.log.Term(index)
		if err != nil {
			return raft.ErrLogNotFound
		}
		*l = raft.Log{Index: index, Term: term, Type: raft.LogNoop}
		return nil
	default:
		return err
	}
	*l = raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data, Extensions: e.Ext}
	if e.AppendedAt != 0 {
		l.AppendedAt = time.Unix(0, e.AppendedAt)
	}
	return nil
}

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore with one write and one fsync. It then runs the OnDurable callbacks of the entries.
//
// A follower truncates the entries that conflict with its leader's, and then appends the leader's. On a full disk the
// truncation may succeed and the append fail. Raft then still assumes the old end of the log, and would never store the
// leader's entries up to there, so it must be restarted.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			s.group.StoringConfiguration(raft.DecodeConfiguration(l.Data))
		}
	}
	s.group.StoringEntries(logs)
	entries := make([]seglog.Entry, len(logs))
	for i, l := range logs {
		entries[i] = seglog.Entry{Index: l.Index, Term: l.Term, Type: uint8(l.Type), Ext: l.Extensions, Data: l.Data}
		if !l.AppendedAt.IsZero() {
			entries[i].AppendedAt = l.AppendedAt.UnixNano()
		}
	}
	if planted.SentIsStored { // an injected bug, for tests
		s.reportStored(logs)
	}
	err := s.stopIfFailed(s.log.Append(entries))
	if truncated := s.truncated.Swap(false); err != nil && (truncated || errors.Is(err, seglog.ErrOutOfOrder)) {
		last := s.log.LastIndex()
		s.group.RestartRaft(fmt.Sprintf("the log ends at %d, which differs from Raft's last index: %v", last, err))
	}
	if err != nil {
		return fmt.Errorf("%w: append %d entries: %w", record.ErrUnknownOutcome, len(entries), err)
	}
	s.reportStored(logs)
	return nil
}

// Seal writes a seal, which persists the current SealPayload.
func (s *Store) Seal() error { return s.stopIfFailed(s.log.Seal()) }

// stopIfFailed stops the node if err leaves the result of a write unknown. It returns err.
func (s *Store) stopIfFailed(err error) error {
	if errors.Is(err, seglog.ErrFailed) {
		s.group.Fatal(err)
	}
	return err
}

// OnDurable calls f once, when the entry of the proposal id has been fsynced in this log.
func (s *Store) OnDurable(id record.ProposalID, f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters[id] = f
}

// CancelOnDurable drops the callback of a proposal that has ended.
func (s *Store) CancelOnDurable(id record.ProposalID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.waiters, id)
}

func (s *Store) reportStored(logs []*raft.Log) {
	if len(logs) > 0 {
		s.lastStored.Store(logs[len(logs)-1].Index)
	}
	for _, l := range logs {
		if len(l.Extensions) == record.ProposalIDSize {
			s.notifyWaiter(record.ProposalID(l.Extensions))
		}
	}
}

func (s *Store) notifyWaiter(id record.ProposalID) {
	if id.Boot() != s.boot {
		return
	}
	s.mu.Lock()
	f := s.waiters[id]
	delete(s.waiters, id)
	s.mu.Unlock()
	if f != nil {
		f()
	}
}

// WriteBlockedFor returns how long the write in flight has taken, or 0 if there is none. One goroutine must poll it
// regularly. Time in which the process was paused (by SIGSTOP, or with its machine) counts for at most maxPollGap,
// because it says nothing about the disk.
func (s *Store) WriteBlockedFor() time.Duration {
	began, writing := s.log.InFlightSince()
	if !writing {
		return 0
	}
	return s.stall.poll(began, time.Now())
}

// writeStall adds up the time for which one write has been in flight.
type writeStall struct {
	began, polled time.Time
	total         time.Duration
}

func (s *writeStall) poll(began, now time.Time) time.Duration {
	if !began.Equal(s.began) {
		*s = writeStall{began: began, polled: began}
	}
	s.total += min(now.Sub(s.polled), maxPollGap)
	s.polled = now
	return s.total
}
