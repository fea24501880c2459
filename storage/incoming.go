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

// This file lets an interrupted Install (install.go) resume, even after a restart. The install saves its progress in the
// file INCOMING (incoming_record.go), and ContinueInstall rebuilds it from there.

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

// maxConfSize bounds the group configuration that is read from INCOMING.
const maxConfSize = 1 << 24

// readIncoming returns the record of the unfinished install in a group's directory, or nil if there is none.
func readIncoming(fsys FS, dir string) (*installRecord, error) {
	b, err := ReadFile(fsys, fsys.PathJoin(dir, incomingFile))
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
func (s *Store) recoverInstall(ptr *Pointer, applied *Applied) error {
	r, err := readIncoming(s.fs, s.cfg.Dir)
	switch {
	case err != nil && !errors.Is(err, record.ErrDamaged) && !errors.Is(err, record.ErrFormat):
		return err
	case err == nil && r == nil:
		return nil
	case err == nil && r.dbName != ptr.DB && r.meta.Index > applied.Reach() && s.hasInstallFiles(r):
		s.install.saved = r
		return nil
	}
	s.log.Info("dropping an unfinished install", zap.Error(err))
	return s.removeInstallRecord()
}

// hasInstallFiles reports whether the files that a record lists exist, with at least the recorded bytes.
func (s *Store) hasInstallFiles(r *installRecord) bool {
	for i := range r.received {
		f := &r.received[i]
		st, err := s.fs.Stat(s.fs.PathJoin(s.cfg.Dir, r.dbName, f.name))
		if err != nil || (f.done && st.Size() != int64(f.size)) || st.Size() < int64(f.size-r.missingBytes(i)) {
			return false
		}
	}
	_, err := s.fs.Stat(s.fs.PathJoin(s.cfg.Dir, r.dbName))
	return err == nil
}

func (r *installRecord) missingBytes(i int) uint64 {
	if r.received[i].done {
		return 0
	}
	return r.fileBytesLeft
}

// removeInstallRecord durably removes INCOMING. That must precede the removal of the directory that it names.
func (s *Store) removeInstallRecord() error {
	err := s.fs.Remove(s.fs.PathJoin(s.cfg.Dir, incomingFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", incomingFile, err)
	}
	return SyncDir(s.fs, s.cfg.Dir)
}

// Held returns how many bytes of a checkpoint an interrupted install has made durable, or 0 if there is no such install
// of this checkpoint. ContinueInstall resumes at that offset.
func (s *Store) Held(id CheckpointID) int64 {
	s.install.mu.Lock()
	defer s.install.mu.Unlock()
	if r := s.install.saved; r != nil && !s.install.running && r.id == id && id != (CheckpointID{}) {
		return int64(r.written)
	}
	return 0
}

// dropSavedInstall removes an interrupted install and its files, unless an install is running or keep returns true.
func (s *Store) dropSavedInstall(keep func(r *installRecord) bool) error {
	s.install.mu.Lock()
	r := s.install.saved
	if r == nil || s.install.running || keep(r) {
		s.install.mu.Unlock()
		return nil
	}
	s.install.saved = nil
	s.install.mu.Unlock()
	return s.removeInstall(r.dbName)
}

// removeInstall removes INCOMING, and then the directory of an unfinished install.
func (s *Store) removeInstall(db string) error {
	if err := s.removeInstallRecord(); err != nil {
		return err
	}
	return removeTree(s.fs, s.cfg.Dir, db)
}

// ContinueInstall is BeginInstall for a transfer that can resume. If an install of the same checkpoint was interrupted,
// even before a restart, it resumes at the offset that Held returns. Otherwise it starts a new install, and removes the
// files of any other. Call Suspend if the transfer is interrupted.
func (s *Store) ContinueInstall(id CheckpointID, meta SnapshotMeta) (*Install, error) {
	s.install.mu.Lock()
	r := s.install.saved
	resumable := r != nil && !s.install.running && r.id == id && id != (CheckpointID{}) &&
		r.meta.Index == meta.Index && r.meta.Term == meta.Term && r.meta.ConfIndex == meta.ConfIndex
	if resumable {
		s.install.running = true
	}
	s.install.mu.Unlock()
	if !resumable {
		i, err := s.BeginInstall(meta)
		if err == nil {
			i.id = id
		}
		return i, err
	}
	i, err := s.resumeInstall(r)
	if err != nil {
		s.install.mu.Lock()
		s.install.saved, s.install.running = nil, false
		s.install.mu.Unlock()
		err = fmt.Errorf("resume the install of snapshot %d at %d: %w", r.meta.Index, r.written, err)
		return nil, errors.Join(err, s.removeInstall(r.dbName))
	}
	return i, nil
}

// resumeInstall rebuilds an install from its record. It rereads the partial file, so that the file's checksum covers the
// bytes that are really on disk.
func (s *Store) resumeInstall(r *installRecord) (*Install, error) {
	if err := s.checkWritable(); err != nil {
		return nil, err
	}
	i := &Install{store: s, id: r.id, meta: r.meta, name: r.dbName, path: s.fs.PathJoin(s.cfg.Dir, r.dbName), recorded: true}
	i.initParser()
	i.streamHash.Write(streamHead(r.fileCount, r.length))
	i.fileCount, i.length = r.fileCount, r.length
	i.filesLeft = r.fileCount - uint32(len(r.received))
	i.written, i.synced = r.written, r.written
	i.received = append(i.received, r.received...)
	for k := range r.received {
		f := &r.received[k]
		i.names[f.name] = true
		i.streamHash.Write(fileHead(f.name, f.size))
		if f.done {
			i.streamHash.Write(f.sum[:])
		}
	}
	i.expectPart(r.step, r.partSize)
	i.partBytes = append(i.partBytes, r.partBytes...)
	i.fileBytesLeft = r.fileBytesLeft
	switch r.step {
	case stepFileName:
		nameLength := binary.BigEndian.AppendUint16(nil, uint16(r.partSize))
		i.streamHash.Write(binary.BigEndian.AppendUint64(nameLength, r.fileBytesLeft)) // the file's header, without the name
	case stepFileData, stepFileSum:
		i.filesLeft++ // the partial file is in r.received, but is not complete
		if err := i.reopenFile(&r.received[len(r.received)-1]); err != nil {
			return nil, err
		}
	default:
	}
	return i, nil
}

// reopenFile opens the partial file and hashes the bytes that were already received.
func (i *Install) reopenFile(f *receivedFile) error {
	path := i.store.fs.PathJoin(i.path, f.name)
	file, err := i.store.fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	i.file, i.fileHash = file, sha256.New()
	i.fileOffset = int64(f.size - i.fileBytesLeft)
	n, err := io.Copy(i.fileHash, io.NewSectionReader(file, 0, i.fileOffset))
	if err == nil && n != i.fileOffset {
		err = record.Damaged(path, "has %d bytes instead of %d", n, i.fileOffset)
	}
	if err != nil {
		i.file = nil
		return errors.Join(err, file.Close())
	}
	return nil
}

// saveProgress syncs the bytes received so far, and then records them in INCOMING.
func (i *Install) saveProgress() error {
	betweenHeadAndEnd := i.step > stepHead && i.step < stepEnd
	if i.id == (CheckpointID{}) || !betweenHeadAndEnd || i.written == i.synced {
		return nil
	}
	if i.file != nil {
		if err := i.file.Sync(); err != nil {
			return fmt.Errorf("sync a file of %s: %w", i.path, err)
		}
	}
	if err := SyncDir(i.store.fs, i.path); err != nil {
		return err
	}
	r := &installRecord{
		id: i.id, meta: i.meta, dbName: i.name, fileCount: i.fileCount, length: i.length, written: i.written,
		step: i.step, partSize: i.partSize, partBytes: append([]byte(nil), i.partBytes...), fileBytesLeft: i.fileBytesLeft,
		received: append([]receivedFile(nil), i.received...),
	}
	if i.step == stepFileHead || i.step == stepTrailer {
		r.fileBytesLeft = 0
	}
	if err := replaceFile(i.store.fs, i.store.cfg.Dir, incomingFile, r.marshal()); err != nil {
		return err
	}
	i.recorded, i.synced = true, i.written
	i.store.install.mu.Lock()
	i.store.install.saved = r
	i.store.install.mu.Unlock()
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
	err := i.saveProgress()
	if err != nil || !i.recorded {
		return errors.Join(err, i.Abort())
	}
	i.done = true
	if i.file != nil {
		err = i.file.Close()
		i.file = nil
	}
	i.releaseSlot(true)
	return err
}

// releaseSlot allows another install to start. If resumable is set, the store keeps the record of this one.
func (i *Install) releaseSlot(resumable bool) { //nolint:revive // the flag is the outcome of the install
	i.store.install.mu.Lock()
	defer i.store.install.mu.Unlock()
	i.store.install.running = false
	if !resumable {
		i.store.install.saved = nil
	}
}
