package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// FormatVersion is the version of the row format. Open rejects a database with another version.
const FormatVersion = 1

// ErrOvertaken means that an installed snapshot has made the operation obsolete. The caller should abandon it and
// continue with the installed state.
var ErrOvertaken = errors.New("overtaken by an installed snapshot")

// ErrInterrupted means that Interrupt stopped a long operation.
var ErrInterrupted = errors.New("storage: interrupted")

// Applied is the position of a state in the Raft log. Every batch stores it.
type Applied struct {
	Index, Term uint64
	// Fence is that of the last envelope applied.
	Fence record.Fence
	// Time is the highest cluster time of an envelope so far, nanoseconds.
	Time int64
	// Conf is the newest group configuration, which is opaque here, and ConfIndex the entry that contains it.
	ConfIndex uint64
	Conf      []byte
	// Covered is the index of the last local snapshot. It exceeds Index if the last entries did not go to the state
	// machine (no-ops, barriers).
	Covered uint64
}

// Reach is the index up to which the state holds every entry.
func (a *Applied) Reach() uint64 { return max(a.Index, a.Covered) }

// Store is the state of one group. All methods are safe for concurrent use,
// except that only one goroutine at a time may commit batches.
type Store struct {
	cfg Config
	fs  FS
	log *zap.Logger
	// meter is set only in the Store inside a view, and is its only field that is set; see ReadLimited.
	meter *meter

	// commitMu makes Commit and Activate exclude each other.
	commitMu sync.Mutex
	// pointerMu is held during every change of the pointer file, and during the switch to the database that it names.
	pointerMu sync.Mutex
	// failure is the first error passed to Config.Fatal. Nothing is written after it.
	failure      atomic.Pointer[error]
	failedSignal chan struct{} // closed with the first failure
	// handles counts databases that are not closed yet.
	handles sync.WaitGroup
	changes streamChanges
	copying *rowCopy // guarded by commitMu; nil unless streams are being moved
	// missingPayloads is Stats.MissingPayloads.
	missingPayloads atomic.Uint64
	offers          offers

	install struct {
		mu      sync.Mutex
		saved   *installRecord // guarded by mu; the content of INCOMING, or nil
		running bool           // guarded by mu; an install is in progress
	}

	mu            sync.Mutex
	unavailable   error   // set in a store without a state; see Unavailable
	active        *handle // guarded by mu; nil once the store is closed
	pointer       Pointer // guarded by mu
	applied       Applied // guarded by mu
	nextDirNumber uint64  // guarded by mu; for the next db-<n> or out-<n>
	// interrupt is closed from Interrupt until Resume.
	interrupt     chan struct{} // guarded by mu
	isInterrupted bool          // guarded by mu
}

// Open opens the state of a group, or creates an empty one if Dir has none. It checks that the state reaches the snapshot
// in the pointer file, and removes the leftovers of a crash. If the data is corrupt, the error wraps record.ErrDamaged and
// names the file, and nothing is changed. For an unknown format version it wraps record.ErrFormat.
func Open(cfg Config) (*Store, error) {
	cfg.applyDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Store{
		cfg: cfg, fs: cfg.FS, log: cfg.Logger.With(zap.String("dir", cfg.Dir)),
		failedSignal: make(chan struct{}), interrupt: make(chan struct{}),
	}
	if !cfg.ReadOnly {
		if err := makeDir(s.fs, cfg.Dir); err != nil {
			return nil, err
		}
	}
	ptr, names, err := s.loadOrCreatePointer()
	if err != nil {
		return nil, err
	}
	h, applied, err := s.openChecked(&ptr)
	if err != nil {
		return nil, err
	}
	// Clean up only after the check, so that all files next to a corrupt state are preserved.
	if !cfg.ReadOnly {
		err = s.recoverInstall(&ptr, &applied)
		if err == nil {
			err = s.removeLeftovers(&ptr, names)
		}
		if err != nil {
			return nil, errors.Join(err, s.closeHandle(h))
		}
	}
	s.active, s.pointer = h, ptr
	s.applied = applied
	return s, nil
}

// loadOrCreatePointer reads the pointer file. It creates an empty state if there is none, or if a crash interrupted its
// creation. It also returns the names in the directory.
func (s *Store) loadOrCreatePointer() (Pointer, []string, error) {
	if s.cfg.ReadOnly && s.cfg.DB != "" {
		return Pointer{DB: s.cfg.DB}, nil, nil
	}
	ptr, ok, err := readPointer(s.fs, s.cfg.Dir)
	if err != nil {
		return Pointer{}, nil, err
	}
	names, err := s.fs.List(s.cfg.Dir)
	if err != nil {
		return Pointer{}, nil, fmt.Errorf("list %s: %w", s.cfg.Dir, err)
	}
	slices.Sort(names)
	s.initDirNumber(names)
	if !ok {
		// The pointer is durable before the first database exists.
		for _, name := range names {
			if _, isDB := parseDirNumber(name, dbPrefix); isDB {
				return Pointer{}, nil, record.Damaged(s.fs.PathJoin(s.cfg.Dir, pointerFile),
					"is missing beside %s", name)
			}
		}
		ptr = Pointer{DB: dirName(dbPrefix, 1), creating: true}
	}
	switch {
	case !ptr.creating:
		return ptr, names, nil
	case s.cfg.ReadOnly:
		return Pointer{}, nil, fmt.Errorf("%s: no state: %w", s.cfg.Dir, record.ErrNotFound)
	case !ok:
		if err := writePointer(s.fs, s.cfg.Dir, &ptr); err != nil {
			return Pointer{}, nil, err
		}
	}
	ptr, err = s.createFirstDB(ptr)
	return ptr, names, err
}

// initDirNumber sets nextDirNumber above the numbers of all existing directories. Even a leftover's number is not reused,
// because a crash may bring a removed directory back.
func (s *Store) initDirNumber(names []string) {
	s.nextDirNumber = 2 // 1 is the first database's
	for _, name := range names {
		for _, prefix := range []string{dbPrefix, outPrefix} {
			if n, ok := parseDirNumber(name, prefix); ok {
				s.nextDirNumber = max(s.nextDirNumber, n+1)
			}
		}
	}
}

// removeLeftovers removes checkpoints, temporary files, and databases that neither POINTER nor INCOMING names.
func (s *Store) removeLeftovers(ptr *Pointer, names []string) error {
	for _, name := range names {
		_, isDB := parseDirNumber(name, dbPrefix)
		_, isOut := parseDirNumber(name, outPrefix)
		temp := name == pointerFile+tmpSuffix || name == incomingFile+tmpSuffix
		isSavedInstall := s.install.saved != nil && name == s.install.saved.dbName
		kept := name == ptr.DB || isSavedInstall
		if kept || (!isDB && !isOut && !temp) {
			continue
		}
		s.log.Info("removing a leftover", zap.String("name", name))
		if err := removeTree(s.fs, s.cfg.Dir, name); err != nil {
			return err
		}
	}
	return nil
}

// createFirstDB creates an empty database and makes it durable. Only then does it clear the pointer's creating flag.
func (s *Store) createFirstDB(ptr Pointer) (Pointer, error) {
	if err := removeTree(s.fs, s.cfg.Dir, ptr.DB); err != nil {
		return Pointer{}, err
	}
	h, err := s.openDB(ptr.DB, modeCreate)
	if err != nil {
		return Pointer{}, err
	}
	err = h.putStoreRow(rowFormat, binary.BigEndian.AppendUint32(nil, FormatVersion))
	if err == nil {
		err = s.flush(h)
	}
	err = errors.Join(err, s.closeHandle(h))
	if err != nil {
		return Pointer{}, fmt.Errorf("make %s: %w", h.path, err)
	}
	ptr.creating = false
	err = writePointer(s.fs, s.cfg.Dir, &ptr)
	return ptr, err
}

// openChecked opens the database that ptr names, and checks that it reaches the snapshot in ptr.
func (s *Store) openChecked(ptr *Pointer) (*handle, Applied, error) {
	mode := modeOpen
	if s.cfg.ReadOnly {
		mode = modeReadOnly
	}
	h, err := s.openDB(ptr.DB, mode)
	if err != nil {
		return nil, Applied{}, err
	}
	applied, err := h.loadApplied()
	if err == nil && applied.Reach() < ptr.Snapshot.Index {
		err = record.Damaged(h.manifestPath, "leads to entry %d, but its snapshot is at entry %d",
			applied.Reach(), ptr.Snapshot.Index)
	}
	if err != nil {
		return nil, Applied{}, errors.Join(err, s.closeHandle(h))
	}
	return h, applied, nil
}

// Close closes the store and waits for running reads, so a read's callback must not call it. It does not flush, because
// the Raft log replays the lost commits. On a full disk it may take up to disk.RetryAfter, the delay of a new table.
func (s *Store) Close() error {
	s.Interrupt()
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	s.mu.Lock()
	h := s.active
	s.active = nil
	s.mu.Unlock()
	if h == nil {
		return nil
	}
	err := s.retire(h, false)
	s.handles.Wait()
	return err
}

// Applied returns the position of the state in the Raft log.
func (s *Store) Applied() Applied {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.applied
	a.Conf = slices.Clone(a.Conf)
	return a
}

// DurableApplied returns the index up to which the state survives a power failure, which is the reach of the last
// completed flush. The log must not be truncated beyond it. If it cannot be read the result is 0, which truncates nothing.
func (s *Store) DurableApplied() uint64 {
	h, err := s.acquireWithoutDeferred()
	if err != nil {
		return 0
	}
	defer s.release(h)
	reach, err := h.durableReach()
	if s.checkFailed() != nil { // checked after the read; see manifestFS
		return 0
	}
	if err != nil {
		s.log.Error("cannot read the last flushed index; the log is not compacted", zap.Error(err))
		return 0
	}
	return reach
}

// Flush makes everything committed so far durable. On a full disk it fails.
func (s *Store) Flush() error {
	if err := s.checkWritable(); err != nil {
		return err
	}
	h, err := s.acquire()
	if err != nil {
		return err
	}
	defer s.release(h)
	return s.flush(h)
}

// Pointer returns the current content of the pointer file.
func (s *Store) Pointer() Pointer {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.pointer
	p.Snapshot.Conf = slices.Clone(p.Snapshot.Conf)
	return p
}

// reportFatal marks the store as failed, which stops all writes, and calls Config.Fatal.
func (s *Store) reportFatal(err error) {
	if s.failure.CompareAndSwap(nil, &err) {
		close(s.failedSignal)
	}
	s.cfg.Fatal(err)
}

// checkWritable returns an error if the store is read-only or has failed.
func (s *Store) checkWritable() error {
	if s.cfg.ReadOnly {
		return fmt.Errorf("storage: %s is open read-only", s.cfg.Dir)
	}
	return s.checkFailed()
}

// checkFailed returns an error if the store has failed.
func (s *Store) checkFailed() error {
	if err := s.failure.Load(); err != nil {
		return fmt.Errorf("storage: failed before: %w", *err)
	}
	return nil
}

// acquire returns the active database and keeps it open until release. It first writes the deferred commits, so that
// reads see them.
func (s *Store) acquire() (*handle, error) {
	h, err := s.acquireWithoutDeferred()
	if err != nil {
		return nil, err
	}
	if err := h.writeDeferred(); err != nil {
		s.release(h)
		return nil, err
	}
	return h, nil
}

// acquireWithoutDeferred is acquire for callers that do not need to see deferred commits.
func (s *Store) acquireWithoutDeferred() (*handle, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unavailable != nil {
		return nil, fmt.Errorf("storage: %w", s.unavailable)
	}
	if s.active == nil {
		return nil, fmt.Errorf("storage: %w", record.ErrClosed)
	}
	s.active.refs++
	return s.active, nil
}

// release drops a reference to a handle, and closes the database if that was the last one.
func (s *Store) release(h *handle) {
	s.mu.Lock()
	h.refs--
	last := h.refs == 0
	s.mu.Unlock()
	if last {
		if err := s.closeRetired(h); err != nil {
			s.reportFatal(fmt.Errorf("close %s: %w", h.path, err))
		}
	}
}

// retire drops the store's own reference to a handle that is no longer active. If remove is set, the files are removed
// when the last reference is dropped.
func (s *Store) retire(h *handle, remove bool) error {
	s.mu.Lock()
	h.removeOnClose = remove
	h.refs--
	last := h.refs == 0
	s.mu.Unlock()
	if !last {
		return nil
	}
	return s.closeRetired(h)
}

// closeHandle closes a database. It ignores a full disk, because Pebble then writes only the end of an empty
// write-ahead log.
func (s *Store) closeHandle(h *handle) error {
	defer s.handles.Done()
	err := h.db.Close()
	if errors.Is(err, syscall.ENOSPC) {
		s.log.Debug("closed on a full disk", zap.String("db", h.name), zap.Error(err))
		err = nil
	}
	return errors.Join(err, h.lock.Close())
}

// closeRetired closes a database after its last reference is released, and removes it if a snapshot has replaced it.
func (s *Store) closeRetired(h *handle) error {
	err := s.closeHandle(h)
	if !h.removeOnClose || err != nil {
		return err
	}
	err = removeTree(s.fs, s.cfg.Dir, h.name)
	if errors.Is(err, syscall.ENOSPC) { // the next Open removes the rest
		s.log.Warn("the disk is too full to remove a replaced database; the next start removes it",
			zap.String("db", h.name), zap.Error(err))
		return nil
	}
	return err
}
