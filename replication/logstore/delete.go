package logstore

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// DeleteRange implements raft.LogStore. Raft deletes a prefix after a snapshot, a suffix that conflicts with the
// leader's log, and the whole log after it has installed a snapshot.
func (s *Store) DeleteRange(lo, hi uint64) error {
	first, last := s.log.FirstIndex(), s.log.LastIndex()
	switch {
	case last == 0 || hi < first || lo > last:
		return nil
	case lo <= first && hi >= last:
		return s.handleDeleteAll(first, last)
	case lo <= first:
		return s.compactTo(hi)
	case hi >= last:
		return s.truncateFrom(lo)
	default:
		return fmt.Errorf("delete of entries %d to %d out of %d to %d would leave a gap", lo, hi, first, last)
	}
}

// compactTo deletes the entries up to hi, but none that the state would need after a power failure. Deleting too
// little costs only space.
func (s *Store) compactTo(hi uint64) error {
	if durable := s.state.DurableApplied(); hi > durable {
		s.logger.Warn("keeping log entries that Raft asked to delete, because the state has not flushed them",
			zap.Uint64("asked", hi), zap.Uint64("durable", durable))
		hi = durable
	}
	// Keep the snapshot's own entry. A leader whose log conflicts with this one resumes after the committed entries and
	// names the previous entry, which Raft looks up only in the log.
	if snap := s.state.Pointer().Snapshot.Index; hi >= snap {
		hi = max(snap, 1) - 1
	}
	var deferred uint64
	if retained := s.retainFrom(); hi >= retained {
		deferred, hi = hi, retained-1
	}
	s.deferred.Store(deferred)
	if hi < s.log.FirstIndex() {
		return nil
	}
	return s.stopIfFailed(s.log.TruncatePrefix(hi))
}

// Deferred returns the last entry whose deletion Config.RetainFrom has held back, or 0.
func (s *Store) Deferred() uint64 { return s.deferred.Load() }

// ResumeCompaction deletes the entries that Config.RetainFrom held back, as far as it now allows.
func (s *Store) ResumeCompaction() error {
	hi := s.deferred.Load()
	if first := s.log.FirstIndex(); hi == 0 || s.log.LastIndex() <= hi || hi < first {
		return nil
	}
	return s.compactTo(hi)
}

// Shrink frees disk space without a new snapshot, which an idle group would never take. It compacts the log to its
// last keep entries, as far as the current snapshot allows, and removes spare segments.
func (s *Store) Shrink(keep uint64) error {
	snap := s.state.Pointer().Snapshot.Index
	first, last := s.log.FirstIndex(), s.log.LastIndex()
	// Wait for twice as many entries, so that not every append causes a compaction.
	if hi := min(last-min(keep, last), snap); hi >= first && last-first >= 2*keep {
		if err := s.compactTo(hi); err != nil {
			return err
		}
	}
	return s.log.Trim()
}

func (s *Store) appliedIndex() uint64 {
	a := s.state.Applied()
	return a.Reach()
}

// truncateFrom deletes the entries from lo on. No correct leader asks to delete an applied entry, so that stops the node.
func (s *Store) truncateFrom(lo uint64) error {
	s.lastStored.Store(0) // first, so that it never names a deleted entry
	if applied := s.appliedIndex(); lo <= applied {
		err := fmt.Errorf("%w: Raft asked to truncate the log from entry %d, but entry %d is applied",
			record.ErrDamaged, lo, applied)
		s.group.Fatal(err)
		return err
	}
	err := s.stopIfFailed(s.log.TruncateSuffix(lo))
	if err == nil {
		s.truncated.Store(true)
	}
	return err
}

// handleDeleteAll handles a request to delete the whole log. There are three cases:
//
//   - No entry of the log is applied, for example because all of them conflict with the leader's log. All are deleted.
//   - A snapshot was installed, and the log contains its entry and later ones. The later entries stay (rule 6 of
//     InstallSnapshot in the Raft paper): they may have been acknowledged and counted towards a majority. hashicorp/raft
//     asks to delete them from any monotonic log.
//   - Otherwise the installed snapshot replaces the log, which is emptied.
//
// Raft continues after a snapshot even if this fails, and still remembers the old end of the log. It is restarted whenever
// that end could mislead it.
func (s *Store) handleDeleteAll(first, last uint64) error {
	applied := s.appliedIndex()
	if first > applied {
		// Either the leader's entries replace these, or the state already contained the snapshot. In the second case
		// Raft remembers an end that no longer exists, and would be sent the same snapshot forever.
		s.group.RestartRaft(fmt.Sprintf("the whole log, entries %d to %d, was dropped", first, last))
		return s.truncateFrom(first)
	}
	continues, err := s.continuesAfterSnapshot(last)
	if err != nil {
		s.group.RestartRaft(
			fmt.Sprintf("cannot determine whether the log, which ends at %d, follows a snapshot: %v", last, err),
		)
		return err
	}
	if continues {
		snap := s.state.Pointer().Snapshot.Index
		s.group.RestartRaft(fmt.Sprintf("a snapshot of entry %d was installed, and the log continues to %d", snap, last))
		return s.compactTo(snap)
	}
	if err := s.resetLog(first, last); err != nil {
		s.group.RestartRaft(fmt.Sprintf("cannot drop the log, which ends at %d, for a snapshot: %v", last, err))
		return err
	}
	if last >= applied {
		// Raft takes the end that it remembers for its last entry, unless the snapshot is newer. That entry is now deleted.
		s.group.RestartRaft(fmt.Sprintf("a snapshot was installed over a log that reached %d", last))
	}
	return nil
}

// continuesAfterSnapshot reports whether the log, which ends at last, contains the snapshot's entry and later ones.
func (s *Store) continuesAfterSnapshot(last uint64) (bool, error) {
	snap := s.state.Pointer().Snapshot
	if last <= snap.Index {
		return false, nil
	}
	term, err := s.log.Term(snap.Index)
	if errors.Is(err, seglog.ErrNotFound) {
		return false, nil
	}
	return term == snap.Term, err
}

// resetLog deletes all entries. Only an install deletes applied entries this way, and an installed state is durable.
func (s *Store) resetLog(first, last uint64) error {
	if durable := s.state.DurableApplied(); first > durable {
		return fmt.Errorf("drop of entries %d to %d, but only %d is durable", first, last, durable)
	}
	s.lastStored.Store(0)
	return s.stopIfFailed(s.log.Reset())
}
