package storage

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Install receives the byte stream of a checkpoint into a new database directory. The active state does not change before
// Commit. It is not safe for concurrent use.
type Install struct {
	store      *Store
	id         CheckpointID // zero if the install cannot resume
	meta       SnapshotMeta
	name, path string // of the new directory

	// The parser buffers each part of the stream (a header, name or checksum) until it is complete. File data is written
	// directly.
	step      installStep
	partBytes []byte // the received bytes of the current part
	partSize  int    // the full size of the current part
	filesLeft uint32 // files that are not complete yet
	fileCount uint32 // from the stream's header
	length    uint64 // from the stream's header
	written   uint64 // bytes of the stream received so far
	names     map[string]bool
	received  []receivedFile // including the file that is being written

	synced   uint64 // the value of written in INCOMING
	recorded bool   // INCOMING exists for this install

	file          vfs.File // the file that is being written
	fileOffset    int64
	fileBytesLeft uint64
	fileHash      hash.Hash // of the current file's data
	streamHash    hash.Hash // of the stream without file data, for the trailer

	err  error // the first failure; Write and Commit return it
	done bool  // committed, suspended or aborted
}

// installStep is the part of the stream that the parser expects next. The values are stored in INCOMING.
type installStep int

const (
	stepHead installStep = iota
	stepFileHead
	stepFileName
	stepFileData
	stepFileSum
	stepTrailer
	stepEnd
)

// BeginInstall starts to receive a snapshot from another replica. meta is the sender's Checkpoint.Meta. The caller must
// end the install with Commit, Abort or Suspend, and may run only one at a time. The files of an interrupted install are
// removed.
func (s *Store) BeginInstall(meta SnapshotMeta) (*Install, error) {
	if err := s.checkWritable(); err != nil {
		return nil, err
	}
	if meta.Index == 0 {
		return nil, errors.New("storage: install of a snapshot without index")
	}
	h, ptr, err := s.acquirePointer()
	if err != nil {
		return nil, err
	}
	defer s.release(h)
	if ptr.Snapshot.Index > meta.Index {
		return nil, fmt.Errorf("install snapshot %d: %w (%d)", meta.Index, ErrOvertaken, ptr.Snapshot.Index)
	}
	if err := s.dropSavedInstall(func(*installRecord) bool { return false }); err != nil {
		return nil, err
	}
	i := &Install{store: s, meta: meta, name: dirName(dbPrefix, s.newDirNumber())}
	i.path = s.fs.PathJoin(s.cfg.Dir, i.name)
	i.initParser()
	if err := makeDir(s.fs, i.path); err != nil {
		return nil, err
	}
	s.install.mu.Lock()
	s.install.running = true
	s.install.mu.Unlock()
	return i, nil
}

func (i *Install) initParser() {
	i.streamHash, i.names = sha256.New(), make(map[string]bool)
	i.expectPart(stepHead, streamHeadSize)
}

// Written returns how many bytes of the stream were received, which is the offset of the next Write.
func (i *Install) Written() int64 { return int64(i.written) }

// Write receives the next bytes of the stream. After an error, the install can only be aborted.
func (i *Install) Write(p []byte) (int, error) {
	if i.done {
		return 0, fmt.Errorf("storage: install %w", record.ErrClosed)
	}
	n := 0
	for n < len(p) && i.err == nil {
		var k int
		k, i.err = i.consumeBytes(p[n:])
		n += k
	}
	i.written += uint64(n)
	if i.err == nil && i.written-i.synced >= i.store.cfg.InstallSync {
		i.err = i.saveProgress()
	}
	return n, i.err
}

func (i *Install) expectPart(step installStep, size int) {
	i.step, i.partSize = step, size
	i.partBytes = i.partBytes[:0]
}

// consumeBytes consumes p up to the end of the current part, and parses that part if it is complete.
func (i *Install) consumeBytes(p []byte) (int, error) {
	switch i.step {
	case stepFileData:
		return i.writeFileData(p)
	case stepEnd:
		return 0, fmt.Errorf("%w: bytes after the end of a checkpoint", record.ErrFormat)
	default:
	}
	n := min(len(p), i.partSize-len(i.partBytes))
	i.partBytes = append(i.partBytes, p[:n]...)
	if len(i.partBytes) < i.partSize {
		return n, nil
	}
	return n, i.parsePart()
}

func (i *Install) writeFileData(p []byte) (int, error) {
	n := len(p)
	if uint64(n) > i.fileBytesLeft {
		n = int(i.fileBytesLeft)
	}
	i.fileHash.Write(p[:n])
	if _, err := i.file.WriteAt(p[:n], i.fileOffset); err != nil {
		return 0, fmt.Errorf("write to %s: %w", i.path, err)
	}
	i.fileOffset += int64(n)
	i.fileBytesLeft -= uint64(n)
	if i.fileBytesLeft == 0 {
		i.expectPart(stepFileSum, sha256.Size)
	}
	return n, nil
}

// parsePart handles a complete part and advances to the next step.
func (i *Install) parsePart() error {
	if i.step != stepTrailer {
		i.streamHash.Write(i.partBytes)
	}
	switch i.step {
	case stepHead:
		return i.parseStreamHead()
	case stepFileHead:
		size := int(binary.BigEndian.Uint16(i.partBytes))
		if size == 0 || size > maxFileName {
			return fmt.Errorf("%w: file name of %d bytes in a checkpoint", record.ErrFormat, size)
		}
		i.fileBytesLeft = binary.BigEndian.Uint64(i.partBytes[2:])
		i.expectPart(stepFileName, size)
		return nil
	case stepFileName:
		return i.createFile(string(i.partBytes))
	case stepFileSum:
		return i.finishFile()
	case stepTrailer:
		return i.checkTrailer()
	case stepFileData, stepEnd:
	}
	return fmt.Errorf("%w: step %d has no part", record.ErrFormat, i.step)
}

func (i *Install) parseStreamHead() error {
	if string(i.partBytes[:4]) != streamMagic {
		return fmt.Errorf("%w: no checkpoint stream", record.ErrFormat)
	}
	if v := binary.BigEndian.Uint32(i.partBytes[4:]); v != streamVersion {
		return fmt.Errorf("%w: checkpoint version %d, this build knows %d",
			record.ErrFormat, v, streamVersion)
	}
	i.filesLeft, i.length = binary.BigEndian.Uint32(i.partBytes[8:]), binary.BigEndian.Uint64(i.partBytes[12:])
	if i.filesLeft == 0 || i.filesLeft > maxStreamFiles {
		return fmt.Errorf("%w: checkpoint of %d files, at most %d", record.ErrFormat, i.filesLeft, maxStreamFiles)
	}
	i.fileCount = i.filesLeft
	i.expectPart(stepFileHead, fileHeadSize)
	return nil
}

func (i *Install) createFile(name string) error {
	if !isSafeFileName(name) || i.names[name] {
		return fmt.Errorf("%w: file name %q in a checkpoint", record.ErrFormat, name)
	}
	i.names[name] = true
	f, err := i.store.fs.Create(i.store.fs.PathJoin(i.path, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("install: %w", err)
	}
	i.file, i.fileHash = f, sha256.New()
	i.fileOffset = 0
	i.received = append(i.received, receivedFile{name: name, size: i.fileBytesLeft})
	i.expectPart(stepFileData, 0)
	if i.fileBytesLeft == 0 {
		i.expectPart(stepFileSum, sha256.Size)
	}
	return nil
}

// isSafeFileName reports whether a received file name stays within its directory on every system, and is not the lock file.
func isSafeFileName(name string) bool {
	for _, c := range []byte(name) {
		letter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		if !letter && (c < '0' || c > '9') && c != '.' && c != '-' && c != '_' {
			return false
		}
	}
	return name != "." && name != ".." && name != lockFile
}

func (i *Install) finishFile() error {
	if !bytes.Equal(i.fileHash.Sum(nil), i.partBytes) {
		return fmt.Errorf("%w: checksum of a file in a checkpoint", record.ErrFormat)
	}
	err := i.file.Sync()
	err = errors.Join(err, i.file.Close())
	i.file = nil
	if err != nil {
		return fmt.Errorf("sync a file of %s: %w", i.path, err)
	}
	f := &i.received[len(i.received)-1]
	f.done = true
	copy(f.sum[:], i.partBytes)
	i.filesLeft--
	if i.filesLeft > 0 {
		i.expectPart(stepFileHead, fileHeadSize)
	} else {
		i.expectPart(stepTrailer, sha256.Size)
	}
	return nil
}

func (i *Install) checkTrailer() error {
	if !bytes.Equal(i.streamHash.Sum(nil), i.partBytes) {
		return fmt.Errorf("%w: checksum of a checkpoint", record.ErrFormat)
	}
	i.expectPart(stepEnd, 0)
	return nil
}

// Commit checks that the received state is complete, is readable and reaches meta.Index. It then names the state in the
// pointer file, which survives a crash. Activate switches the store to it.
//
// After an error the active state is unchanged, and the install has ended. A restart may still open the new state, if
// the error came after the pointer file was replaced. If Interrupt is called during the check, Commit returns
// ErrInterrupted and keeps the received bytes as Suspend does.
func (i *Install) Commit() error {
	if i.done {
		return fmt.Errorf("storage: install %w", record.ErrClosed)
	}
	err := i.checkAndSync()
	if err == nil {
		err = i.verifyRows()
	}
	if errors.Is(err, ErrInterrupted) {
		return errors.Join(err, i.Suspend())
	}
	if err != nil {
		return errors.Join(err, i.Abort())
	}
	s := i.store
	s.pointerMu.Lock()
	defer s.pointerMu.Unlock()
	h, ptr, err := s.acquirePointer()
	if err != nil {
		return errors.Join(err, i.Abort())
	}
	defer s.release(h)
	if ptr.Snapshot.Index > i.meta.Index {
		err = fmt.Errorf("install snapshot %d: %w (%d)", i.meta.Index, ErrOvertaken, ptr.Snapshot.Index)
		return errors.Join(err, i.Abort())
	}
	err = s.publishPointer(Pointer{DB: i.name, Snapshot: i.meta, Installed: true})
	if isPointerUnchanged(err) && !i.recorded {
		return errors.Join(err, i.Abort()) // it cannot resume without a record
	}
	// From here on, an error must not remove the directory: the pointer file may name it, or the install may resume.
	i.done = true
	i.releaseSlot(err != nil)
	if err != nil {
		return err
	}
	// The snapshot is now the group's state. A failed cleanup is only logged, because Open also removes leftovers.
	if i.recorded {
		err = s.removeInstallRecord()
	}
	if ptr.DB != h.name {
		// An earlier install was committed but never activated.
		err = errors.Join(err, removeTree(s.fs, s.cfg.Dir, ptr.DB))
	}
	if err != nil {
		s.log.Warn("cannot remove the files of a snapshot install", zap.Error(err))
	}
	return nil
}

// checkAndSync checks that the whole stream was received, and syncs the directories.
func (i *Install) checkAndSync() error {
	switch {
	case i.err != nil:
		return i.err
	case i.step != stepEnd || i.written != i.length:
		return fmt.Errorf("%w: checkpoint ends after %d bytes of %d", record.ErrFormat, i.written, i.length)
	}
	if err := SyncDir(i.store.fs, i.path); err != nil {
		return err
	}
	return SyncDir(i.store.fs, i.store.cfg.Dir)
}

// verifyRows reads every row, which checks the checksum of every block, so that a sender's corruption does not spread.
func (i *Install) verifyRows() error {
	h, err := i.store.openDB(i.name, modeVerify)
	if err != nil {
		return err
	}
	applied, err := h.loadApplied()
	if err == nil && applied.Reach() < i.meta.Index {
		err = fmt.Errorf("%w: received state reaches entry %d, not %d",
			record.ErrFormat, applied.Reach(), i.meta.Index)
	}
	if err == nil {
		err = h.readAll(i.notInterrupted)
	}
	if err == nil && !i.notInterrupted() {
		err = ErrInterrupted
	}
	return errors.Join(err, i.store.closeHandle(h))
}

func (i *Install) notInterrupted() bool {
	select {
	case <-i.store.interrupted():
		return false
	default:
		return true
	}
}

// Abort removes the received files. It does nothing after Commit or Suspend.
func (i *Install) Abort() error {
	if i.done {
		return nil
	}
	i.done = true
	var err error
	if i.file != nil {
		err = i.file.Close()
		i.file = nil
	}
	if i.recorded {
		err = errors.Join(err, i.store.removeInstall(i.name))
	} else {
		err = errors.Join(err, removeTree(i.store.fs, i.store.cfg.Dir, i.name))
	}
	i.releaseSlot(false)
	return err
}
