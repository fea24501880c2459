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
	s          *Store
	id         CheckpointID // zero if the install cannot resume
	meta       SnapshotMeta
	name, path string // of the new directory

	// The parser buffers each part of the stream (a header, name or checksum) until it is complete. File data is written
	// directly.
	step    installStep
	buf     []byte // the received bytes of the current part
	need    int    // the full size of the current part
	files   uint32 // files that are not complete yet
	count   uint32 // from the stream's header
	length  uint64 // from the stream's header
	written uint64 // bytes of the stream received so far
	names   map[string]bool
	have    []heldFile // including the file that is being written

	synced   uint64 // the value of written in INCOMING
	recorded bool   // INCOMING exists for this install

	file vfs.File // the file that is being written
	at   int64
	left uint64
	sum  hash.Hash // of the current file's data
	all  hash.Hash // of the stream without file data, for the trailer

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
	if err := s.writable(); err != nil {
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
	if err := s.dropHeld(func(*incoming) bool { return false }); err != nil {
		return nil, err
	}
	i := &Install{s: s, meta: meta, name: dirName(dbPrefix, s.newGeneration())}
	i.path = s.fs.PathJoin(s.cfg.Dir, i.name)
	i.begin()
	if err := makeDir(s.fs, i.path); err != nil {
		return nil, err
	}
	s.in.mu.Lock()
	s.in.busy = true
	s.in.mu.Unlock()
	return i, nil
}

func (i *Install) begin() {
	i.all, i.names = sha256.New(), make(map[string]bool)
	i.expect(stepHead, streamHeadSize)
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
		k, i.err = i.take(p[n:])
		n += k
	}
	i.written += uint64(n)
	if i.err == nil && i.written-i.synced >= i.s.cfg.InstallSync {
		i.err = i.save()
	}
	return n, i.err
}

func (i *Install) expect(step installStep, need int) {
	i.step, i.need = step, need
	i.buf = i.buf[:0]
}

// consumeBytes consumes p up to the end of the current part, and parses that part if it is complete.
func (i *Install) take(p []byte) (int, error) {
	switch i.step {
	case stepFileData:
		return i.takeData(p)
	case stepEnd:
		return 0, fmt.Errorf("%w: bytes after the end of a checkpoint", record.ErrFormat)
	default:
	}
	n := min(len(p), i.need-len(i.buf))
	i.buf = append(i.buf, p[:n]...)
	if len(i.buf) < i.need {
		return n, nil
	}
	return n, i.part()
}

func (i *Install) takeData(p []byte) (int, error) {
	n := len(p)
	if uint64(n) > i.left {
		n = int(i.left)
	}
	i.sum.Write(p[:n])
	if _, err := i.file.WriteAt(p[:n], i.at); err != nil {
		return 0, fmt.Errorf("write to %s: %w", i.path, err)
	}
	i.at += int64(n)
	i.left -= uint64(n)
	if i.left == 0 {
		i.expect(stepFileSum, sha256.Size)
	}
	return n, nil
}

// parsePart handles a complete part and advances to the next step.
func (i *Install) part() error {
	if i.step != stepTrailer {
		i.all.Write(i.buf)
	}
	switch i.step {
	case stepHead:
		return i.head()
	case stepFileHead:
		size := int(binary.BigEndian.Uint16(i.buf))
		if size == 0 || size > maxFileName {
			return fmt.Errorf("%w: file name of %d bytes in a checkpoint", record.ErrFormat, size)
		}
		i.left = binary.BigEndian.Uint64(i.buf[2:])
		i.expect(stepFileName, size)
		return nil
	case stepFileName:
		return i.create(string(i.buf))
	case stepFileSum:
		return i.endFile()
	case stepTrailer:
		return i.end()
	case stepFileData, stepEnd:
	}
	return fmt.Errorf("%w: step %d has no part", record.ErrFormat, i.step)
}

func (i *Install) head() error {
	if string(i.buf[:4]) != streamMagic {
		return fmt.Errorf("%w: no checkpoint stream", record.ErrFormat)
	}
	if v := binary.BigEndian.Uint32(i.buf[4:]); v != streamVersion {
		return fmt.Errorf("%w: checkpoint version %d, this build knows %d",
			record.ErrFormat, v, streamVersion)
	}
	i.files, i.length = binary.BigEndian.Uint32(i.buf[8:]), binary.BigEndian.Uint64(i.buf[12:])
	if i.files == 0 || i.files > maxStreamFiles {
		return fmt.Errorf("%w: checkpoint of %d files, at most %d", record.ErrFormat, i.files, maxStreamFiles)
	}
	i.count = i.files
	i.expect(stepFileHead, fileHeadSize)
	return nil
}

func (i *Install) create(name string) error {
	if !plainName(name) || i.names[name] {
		return fmt.Errorf("%w: file name %q in a checkpoint", record.ErrFormat, name)
	}
	i.names[name] = true
	f, err := i.s.fs.Create(i.s.fs.PathJoin(i.path, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("install: %w", err)
	}
	i.file, i.sum = f, sha256.New()
	i.at = 0
	i.have = append(i.have, heldFile{name: name, size: i.left})
	i.expect(stepFileData, 0)
	if i.left == 0 {
		i.expect(stepFileSum, sha256.Size)
	}
	return nil
}

// isSafeFileName reports whether a received file name stays within its directory on every system, and is not the lock file.
func plainName(name string) bool {
	for _, c := range []byte(name) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
		if !letter && (c < '0' || c > '9') && c != '.' && c != '-' && c != '_' {
			return false
		}
	}
	return name != "." && name != ".." && name != lockFile
}

func (i *Install) endFile() error {
	if !bytes.Equal(i.sum.Sum(nil), i.buf) {
		return fmt.Errorf("%w: checksum of a file in a checkpoint", record.ErrFormat)
	}
	err := i.file.Sync()
	err = errors.Join(err, i.file.Close())
	i.file = nil
	if err != nil {
		return fmt.Errorf("sync a file of %s: %w", i.path, err)
	}
	f := &i.have[len(i.have)-1]
	f.done = true
	copy(f.sum[:], i.buf)
	i.files--
	if i.files > 0 {
		i.expect(stepFileHead, fileHeadSize)
	} else {
		i.expect(stepTrailer, sha256.Size)
	}
	return nil
}

func (i *Install) end() error {
	if !bytes.Equal(i.all.Sum(nil), i.buf) {
		return fmt.Errorf("%w: checksum of a checkpoint", record.ErrFormat)
	}
	i.expect(stepEnd, 0)
	return nil
}

// Commit checks that the received state is complete, is readable and reaches meta.Index. It then names the state in the
// pointer file, which survives a crash. Activate switches the store to it.
//
// After an error the active state is unchanged, and the install has ended. If Interrupt is called during the check, Commit
// returns ErrInterrupted and keeps the received bytes as Suspend does.
func (i *Install) Commit() error {
	if i.done {
		return fmt.Errorf("storage: install %w", record.ErrClosed)
	}
	err := i.complete()
	if err == nil {
		err = i.verify()
	}
	if errors.Is(err, ErrInterrupted) {
		return errors.Join(err, i.Suspend())
	}
	if err != nil {
		return errors.Join(err, i.Abort())
	}
	s := i.s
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
	err = s.publish(Pointer{DB: i.name, Snapshot: i.meta, Installed: true})
	if notPublished(err) && !i.recorded {
		return errors.Join(err, i.Abort()) // it cannot resume without a record
	}
	// From here on, an error must not remove the directory: the pointer file may name it, or the install may resume.
	i.done = true
	i.leave(err != nil)
	if err != nil {
		return err
	}
	// The snapshot is now the group's state. A failed cleanup is only logged, because Open also removes leftovers.
	if i.recorded {
		err = s.removeRecord()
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
func (i *Install) complete() error {
	switch {
	case i.err != nil:
		return i.err
	case i.step != stepEnd || i.written != i.length:
		return fmt.Errorf("%w: checkpoint ends after %d bytes of %d", record.ErrFormat, i.written, i.length)
	}
	if err := syncDir(i.s.fs, i.path); err != nil {
		return err
	}
	return syncDir(i.s.fs, i.s.cfg.Dir)
}

// verifyRows reads every row, which checks the checksum of every block, so that a sender's corruption does not spread.
func (i *Install) verify() error {
	h, err := i.s.openDB(i.name, modeVerify)
	if err != nil {
		return err
	}
	applied, err := h.load()
	if err == nil && applied.Reach() < i.meta.Index {
		err = fmt.Errorf("%w: received state reaches entry %d, not %d",
			record.ErrFormat, applied.Reach(), i.meta.Index)
	}
	if err == nil {
		err = h.readAll(i.wanted)
	}
	if err == nil && !i.wanted() {
		err = ErrInterrupted
	}
	return errors.Join(err, i.s.closeHandle(h))
}

func (i *Install) wanted() bool {
	select {
	case <-i.s.interrupted():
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
		err = errors.Join(err, i.s.removeInstall(i.name))
	} else {
		err = errors.Join(err, removeTree(i.s.fs, i.s.cfg.Dir, i.name))
	}
	i.leave(false)
	return err
}
