package storage

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// CheckpointID identifies a checkpoint. It is random, and so unique across nodes. The zero value means no checkpoint.
type CheckpointID [16]byte

const (
	// incomingFile records the progress of a snapshot install; see the package comment.
	incomingFile    = "INCOMING"
	incomingMagic   = "HFIN"
	incomingVersion = 1

	// InstallSyncBytes is how many bytes an install receives between syncs. At most that much is sent again after a
	// power failure.
	InstallSyncBytes = 8 << 20
)

const maxConfSize = 1 << 24

// readIncoming returns the record of the unfinished install in a group's directory, or nil if there is none.
func readIncoming(fsys FS, dir string) (*incoming, error) {
	b, err := readFile(fsys, fsys.PathJoin(dir, incomingFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // there is none
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", fsys.PathJoin(dir, incomingFile), err)
	}
	return parseIncoming(b)
}

// recoverInstall runs in Open. It keeps an unfinished install if its record is valid, its files are present and its
// snapshot is ahead of the state. Otherwise it removes the record, which is safe because the install was never
// reported as complete.
func (s *Store) keepIncoming(ptr *Pointer, applied *Applied) error {
	r, err := readIncoming(s.fs, s.cfg.Dir)
	switch {
	case err != nil && !errors.Is(err, record.ErrDamaged) && !errors.Is(err, record.ErrFormat):
		return err
	case err == nil && r == nil:
		return nil
	case err == nil && r.db != ptr.DB && r.meta.Index > applied.Reach() && s.holds(r):
		s.in.held = r
		return nil
	}
	s.log.Info("dropping an unfinished install", zap.Error(err))
	return s.removeRecord()
}

// hasInstallFiles reports whether the files that a record lists exist, with at least the recorded bytes.
func (s *Store) holds(r *incoming) bool {
	for i := range r.have {
		f := &r.have[i]
		st, err := s.fs.Stat(s.fs.PathJoin(s.cfg.Dir, r.db, f.name))
		if err != nil || f.done && st.Size() != int64(f.size) || st.Size() < int64(f.size-r.leftOf(i)) {
			return false
		}
	}
	_, err := s.fs.Stat(s.fs.PathJoin(s.cfg.Dir, r.db))
	return err == nil
}

func (r *incoming) leftOf(i int) uint64 {
	if r.have[i].done {
		return 0
	}
	return r.left
}

// removeInstallRecord durably removes INCOMING. That must precede the removal of the directory that it names.
func (s *Store) removeRecord() error {
	err := s.fs.Remove(s.fs.PathJoin(s.cfg.Dir, incomingFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", incomingFile, err)
	}
	return syncDir(s.fs, s.cfg.Dir)
}

// Held returns how many bytes of a checkpoint an interrupted install has made durable, or 0 if there is no such install
// of this checkpoint. ContinueInstall resumes at that offset.
func (s *Store) Held(id CheckpointID) int64 {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	if r := s.in.held; r != nil && !s.in.busy && r.id == id && id != (CheckpointID{}) {
		return int64(r.written)
	}
	return 0
}

// dropSavedInstall removes an interrupted install and its files, unless an install is running or keep returns true.
func (s *Store) dropHeld(keep func(r *incoming) bool) error {
	s.in.mu.Lock()
	r := s.in.held
	if r == nil || s.in.busy || keep(r) {
		s.in.mu.Unlock()
		return nil
	}
	s.in.held = nil
	s.in.mu.Unlock()
	return s.removeInstall(r.db)
}

// removeInstall removes INCOMING, and then the directory of an unfinished install.
func (s *Store) removeInstall(db string) error {
	if err := s.removeRecord(); err != nil {
		return err
	}
	return removeTree(s.fs, s.cfg.Dir, db)
}

// ContinueInstall is BeginInstall for a transfer that can resume. If an install of the same checkpoint was interrupted,
// even before a restart, it resumes at the offset that Held returns. Otherwise it starts a new install, and removes the
// files of any other. Call Suspend if the transfer is interrupted.
func (s *Store) ContinueInstall(id CheckpointID, meta SnapshotMeta) (*Install, error) {
	s.in.mu.Lock()
	r := s.in.held
	fits := r != nil && !s.in.busy && r.id == id && id != (CheckpointID{}) &&
		r.meta.Index == meta.Index && r.meta.Term == meta.Term && r.meta.ConfIndex == meta.ConfIndex
	if fits {
		s.in.busy = true
	}
	s.in.mu.Unlock()
	if !fits {
		i, err := s.BeginInstall(meta)
		if err == nil {
			i.id = id
		}
		return i, err
	}
	i, err := s.resume(r)
	if err != nil {
		s.in.mu.Lock()
		s.in.held, s.in.busy = nil, false
		s.in.mu.Unlock()
		err = fmt.Errorf("resume the install of snapshot %d at %d: %w", r.meta.Index, r.written, err)
		return nil, errors.Join(err, s.removeInstall(r.db))
	}
	return i, nil
}

// resumeInstall rebuilds an install from its record. It rereads the partial file, so that the file's checksum covers the
// bytes that are really on disk.
func (s *Store) resume(r *incoming) (*Install, error) {
	if err := s.writable(); err != nil {
		return nil, err
	}
	i := &Install{s: s, id: r.id, meta: r.meta, name: r.db, path: s.fs.PathJoin(s.cfg.Dir, r.db), recorded: true}
	i.begin()
	i.all.Write(streamHead(r.files, r.length))
	i.count, i.length = r.files, r.length
	i.files = r.files - uint32(len(r.have))
	i.written, i.synced = r.written, r.written
	i.have = append(i.have, r.have...)
	for k := range r.have {
		f := &r.have[k]
		i.names[f.name] = true
		i.all.Write(fileHead(f.name, f.size))
		if f.done {
			i.all.Write(f.sum[:])
		}
	}
	i.expect(r.step, r.need)
	i.buf = append(i.buf, r.buf...)
	i.left = r.left
	switch r.step {
	case stepFileName:
		i.all.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(nil, uint16(r.need)), r.left))
	case stepFileData, stepFileSum:
		i.files++ // the partial file is in r.received, but is not complete
		if err := i.reopen(&r.have[len(r.have)-1]); err != nil {
			return nil, err
		}
	default:
	}
	return i, nil
}

// reopenFile opens the partial file and hashes the bytes that were already received.
func (i *Install) reopen(f *heldFile) error {
	path := i.s.fs.PathJoin(i.path, f.name)
	file, err := i.s.fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	i.file, i.sum = file, sha256.New()
	i.at = int64(f.size - i.left)
	n, err := io.Copy(i.sum, io.NewSectionReader(file, 0, i.at))
	if err == nil && n != i.at {
		err = record.Damaged(path, "has %d bytes instead of %d", n, i.at)
	}
	if err != nil {
		i.file = nil
		return errors.Join(err, file.Close())
	}
	return nil
}

// saveProgress syncs the bytes received so far, and then records them in INCOMING.
func (i *Install) save() error {
	if i.id == (CheckpointID{}) || i.step <= stepHead || i.step >= stepEnd || i.written == i.synced {
		return nil
	}
	if i.file != nil {
		if err := i.file.Sync(); err != nil {
			return fmt.Errorf("sync a file of %s: %w", i.path, err)
		}
	}
	if err := syncDir(i.s.fs, i.path); err != nil {
		return err
	}
	r := &incoming{
		id: i.id, meta: i.meta, db: i.name, files: i.count, length: i.length, written: i.written,
		step: i.step, need: i.need, buf: append([]byte(nil), i.buf...), left: i.left,
		have: append([]heldFile(nil), i.have...),
	}
	if i.step == stepFileHead || i.step == stepTrailer {
		r.left = 0
	}
	if err := replaceFile(i.s.fs, i.s.cfg.Dir, incomingFile, r.marshal()); err != nil {
		return err
	}
	i.recorded, i.synced = true, i.written
	i.s.in.mu.Lock()
	i.s.in.held = r
	i.s.in.mu.Unlock()
	return nil
}

// Suspend ends an install whose transfer was interrupted, and keeps the received bytes; Held returns their number. An
// install that has failed, or that was started by BeginInstall, is aborted instead.
func (i *Install) Suspend() error {
	if i.done {
		return nil
	}
	if i.err != nil {
		return i.Abort()
	}
	err := i.save()
	if err != nil || !i.recorded {
		return errors.Join(err, i.Abort())
	}
	i.done = true
	if i.file != nil {
		err = i.file.Close()
		i.file = nil
	}
	i.leave(true)
	return err
}

// releaseSlot allows another install to start. If resumable is set, the store keeps the record of this one.
func (i *Install) leave(held bool) { //nolint:revive // the flag is the outcome of the install
	i.s.in.mu.Lock()
	defer i.s.in.mu.Unlock()
	i.s.in.busy = false
	if !held {
		i.s.in.held = nil
	}
}
