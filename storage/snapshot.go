package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file changes the pointer file (pointer.go), and so the group's snapshot: PublishLocal for a snapshot of this state,
// and Activate after one from another replica was installed. See "Snapshots" in doc.go.

// acquirePointer is acquireWithoutDeferred that also returns the pointer as of the same moment.
func (s *Store) acquirePointer() (*handle, Pointer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unavailable != nil {
		return nil, Pointer{}, fmt.Errorf("storage: %w", s.unavailable)
	}
	if s.active == nil {
		return nil, Pointer{}, fmt.Errorf("storage: %w", record.ErrClosed)
	}
	s.active.refs++
	return s.active, s.pointer, nil
}

// PublishLocal makes the current state the group's snapshot. It records that the state reaches meta.Index, flushes, and
// updates the pointer file. The caller must first commit every entry up to meta.Index that goes to the state machine, and
// may truncate the log only afterwards. It returns ErrOvertaken if a newer snapshot was installed meanwhile.
func (s *Store) PublishLocal(meta SnapshotMeta) error {
	if err := s.checkWritable(); err != nil {
		return err
	}
	h, ptr, err := s.acquirePointer()
	if err != nil {
		return err
	}
	defer s.release(h)
	if err := checkNotOvertaken(h, &ptr, &meta); err != nil {
		return err
	}
	if err := h.putStoreRow(rowCovered, binary.BigEndian.AppendUint64(nil, meta.Index)); err != nil {
		return err
	}
	s.mu.Lock()
	if s.active == h {
		s.applied.Covered = meta.Index
	}
	s.mu.Unlock()
	if !plantedNoFlush {
		if err := s.flush(h); err != nil {
			return err
		}
	}
	s.pointerMu.Lock() // only now, because the flush is slow
	defer s.pointerMu.Unlock()
	ptr = s.Pointer()
	if err := checkNotOvertaken(h, &ptr, &meta); err != nil {
		return err
	}
	if err := s.publishPointer(Pointer{DB: h.name, Snapshot: meta}); err != nil {
		return err
	}
	// An unfinished install is useless once the state has caught up with it from the log.
	return s.dropSavedInstall(func(r *installRecord) bool { return r.meta.Index > meta.Index })
}

// checkNotOvertaken returns ErrOvertaken if the pointer names another database than h, or a newer snapshot than meta.
func checkNotOvertaken(h *handle, ptr *Pointer, meta *SnapshotMeta) error {
	if ptr.DB != h.name || ptr.Snapshot.Index > meta.Index {
		return fmt.Errorf("publish snapshot %d: %w (%d)", meta.Index, ErrOvertaken, ptr.Snapshot.Index)
	}
	return nil
}

// isPointerUnchanged reports whether publishPointer failed on a full disk before it replaced the pointer file.
func isPointerUnchanged(err error) bool {
	return errors.Is(err, errNotReplaced) && errors.Is(err, syscall.ENOSPC)
}

// publishPointer replaces the pointer file. The caller holds pointerMu.
func (s *Store) publishPointer(ptr Pointer) error {
	ptr.Snapshot.Conf = append([]byte(nil), ptr.Snapshot.Conf...)
	if err := writePointer(s.fs, s.cfg.Dir, &ptr); err != nil {
		err = fmt.Errorf("publish snapshot %d: %w", ptr.Snapshot.Index, err)
		if isPointerUnchanged(err) {
			return err // the caller can retry when there is free space
		}
		// Either pointer may be on disk now, and only a restart can find out which.
		s.reportFatal(err)
		return err
	}
	s.mu.Lock()
	s.pointer = ptr
	s.mu.Unlock()
	return nil
}

func (s *Store) newDirNumber() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nextDirNumber
	s.nextDirNumber++
	return n
}

// NeedsActivate reports whether an install was committed and its database is not active yet.
func (s *Store) NeedsActivate() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.active != nil && s.pointer.DB != s.active.name
}

// Activate switches to the database of a committed install, and does nothing if there is none. The old database is closed
// and removed when its last reader finishes. After an error the process must exit, because the old state is no longer
// the group's.
func (s *Store) Activate() error {
	if err := s.checkWritable(); err != nil {
		return err
	}
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	s.pointerMu.Lock()
	defer s.pointerMu.Unlock()
	old, ptr, err := s.acquirePointer()
	if err != nil {
		return err
	}
	defer s.release(old)
	if ptr.DB == old.name {
		return nil
	}
	h, applied, err := s.openChecked(&ptr)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.active, s.applied = h, applied
	s.mu.Unlock()
	s.changes.stopTracking()
	s.copying.failWith(errors.New("a snapshot has replaced the state"))
	s.log.Info("installed state in use", zap.String("db", h.name), zap.Uint64("applied", applied.Index))
	return s.retire(old, true)
}
