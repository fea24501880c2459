package seglog

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
)

// Log is an open segment log. Its methods may be called from any goroutine; writes run one at a time.
type Log struct {
	cfg  Config
	pool *pool
	// opened is the time of Open. The times below are measured from it, on the monotonic clock.
	opened   time.Time
	recovery Recovery

	// writer is the state of the write path. A write holds its lock from the first check to the last disk operation.
	writer struct {
		mu      sync.Mutex
		closed  bool
		dirFile vfs.File
		batch   batch
		// sealed is true if a seal lies at the end of the active segment. The next batch overwrites it.
		sealed bool
		// The versions of the seal payload that were last written in a batch, and in a seal.
		batchVersion, sealVersion uint64
		// payloadAt is when a batch last carried a payload, as time since opened.
		payloadAt time.Duration
	}

	// view is the state that readers see. Only the holder of writer.mu changes it, and may therefore read it without
	// view.mu. The exception is the seal payload.
	view struct {
		mu     sync.RWMutex
		state  state
		tail   tail
		closed bool
		// payloadVersion increases with each SetSealPayload.
		payloadVersion uint64
	}

	failed atomic.Pointer[error]
	// unconfirmed suppresses seals; see Config.AwaitConfirm.
	unconfirmed atomic.Bool
	// inFlight is when the running write began, as ns since opened plus 1. It is 0 when no write is running.
	inFlight atomic.Int64
	// lastWrite is when the last batch became durable, as ns since opened.
	lastWrite atomic.Int64

	counters counters
	// buffers are *[]byte for reads from disk.
	buffers sync.Pool

	stop         chan struct{}
	wakeSealer   chan struct{}
	wakePreparer chan struct{}
	goroutines   sync.WaitGroup
}

// Recovery describes the log as Open found it.
type Recovery struct {
	// Segments is the number of live segments, Bytes the size of their batches, and Entries the number of live entries.
	Segments int
	Bytes    int64
	Entries  uint64
	// Sealed is true if a seal followed the last batch, which proves that no batch was lost from the end.
	Sealed bool
	// Torn is true if an incomplete batch was truncated. It began at TornOffset of TornFile, and its header counted
	// TornRecords records (0 if the header was incomplete too). It had not been acknowledged, unless it was corrupted
	// before it could be sealed.
	Torn        bool
	TornFile    string
	TornOffset  int64
	TornRecords int
	// Removed lists the leftovers of a crash that Open removed.
	Removed []string
}

// Open opens the log in cfg.Dir, or creates one if the directory holds none. It reads and verifies all live
// segments. A *DamageError means that durable data is corrupt or missing; nothing is changed then. ErrVersion means
// that the files have another format version.
func Open(cfg Config) (*Log, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := cfg.FS.MkdirAll(cfg.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("seglog: create %s: %w", cfg.Dir, err)
	}
	l := &Log{
		cfg: cfg, opened: time.Now(),
		stop: make(chan struct{}), wakeSealer: make(chan struct{}, 1), wakePreparer: make(chan struct{}, 1),
	}
	if err := l.recoverFromDisk(); err != nil {
		return nil, err
	}
	l.startGoroutines()
	return l, nil
}

// recoverFromDisk replays the log's files, or creates an empty log, and prepares it for writes.
func (l *Log) recoverFromDisk() (err error) {
	ld, err := loadLog(l.cfg.FS, l.cfg.Dir, nil)
	defer func() {
		if err != nil {
			ld.close()
			if l.pool != nil {
				l.pool.close()
			}
			if l.writer.dirFile != nil {
				_ = l.writer.dirFile.Close()
			}
		}
	}()
	if err != nil {
		return err
	}
	l.writer.dirFile, err = l.cfg.FS.OpenDir(l.cfg.Dir)
	if err != nil {
		return fmt.Errorf("seglog: open %s: %w", l.cfg.Dir, err)
	}
	l.pool, err = newPool(&l.cfg, &l.counters.bytes)
	if err != nil {
		return err
	}
	if err := l.prepareFiles(ld); err != nil {
		return err
	}
	if ld.fresh {
		if err := l.createEmptyLog(ld); err != nil {
			return err
		}
	}
	l.initFromReplay(ld)
	return nil
}

// prepareFiles syncs the files that were replayed, reuses or removes the unlisted ones, and opens the last segment for
// writing.
func (l *Log) prepareFiles(ld *replayResult) error {
	// The previous process may have been killed between a rename or write and its sync. Entries that are served from now
	// on must survive a later power failure.
	if err := l.writer.dirFile.Sync(); err != nil {
		return fmt.Errorf("seglog: sync %s: %w", l.cfg.Dir, err)
	}
	for _, seg := range ld.state.segments {
		l.pool.lastNumber = max(l.pool.lastNumber, seg.number)
	}
	for _, name := range ld.unlisted {
		kept, err := l.pool.adoptOrRemove(name)
		if err != nil {
			return fmt.Errorf("seglog: remove left-over %s: %w", name, err)
		}
		if !kept {
			l.recovery.Removed = append(l.recovery.Removed, name)
		}
	}
	if ld.fresh {
		return nil
	}
	active := ld.state.activeSegment()
	f, err := l.cfg.FS.OpenReadWrite(active.name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("seglog: open %s: %w", active.name, err)
	}
	_ = active.file.Close()
	active.file = f
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("seglog: sync %s: %w", active.name, err)
	}
	return nil
}

// createEmptyLog creates the first segment and the first list. A crash before the list is durable leaves no log.
func (l *Log) createEmptyLog(ld *replayResult) error {
	if err := syncAncestors(l.cfg.FS, l.cfg.Dir); err != nil {
		return err
	}
	seg, err := l.pool.takeSegment()
	if err != nil {
		return err
	}
	ld.state.segments = []*segment{seg}
	_, err = replaceList(l.cfg.FS, l.cfg.Dir, l.writer.dirFile, []listEntry{seg.toListEntry()})
	if err != nil && isNoSpace(err) {
		return noSpaceError("create the segment list", err)
	}
	if err != nil {
		return fmt.Errorf("seglog: %w", err)
	}
	return nil
}

// initFromReplay sets the log's in-memory state and its Recovery from the result of the replay.
func (l *Log) initFromReplay(ld *replayResult) {
	l.view.state = ld.state
	l.view.tail = tail{budget: l.cfg.TailBytes}
	l.writer.sealed = ld.end.sealed
	if len(ld.state.payload) > 0 {
		// A payload that only the seal holds must be written again when a batch overwrites the seal.
		l.view.payloadVersion, l.writer.sealVersion = 1, 1
		if !ld.payloadSealed {
			l.writer.batchVersion = 1
		}
	}
	active := ld.state.activeSegment()
	blank := len(ld.state.segments) == 1 && active.end == segmentHeaderSize && !ld.end.torn
	l.unconfirmed.Store(l.cfg.AwaitConfirm && !ld.end.sealed && !blank)
	r := &l.recovery
	r.Segments, r.Bytes = len(ld.state.segments), ld.state.liveBytes()
	r.Sealed = ld.end.sealed
	if ld.state.last > 0 {
		r.Entries = ld.state.last - ld.state.first + 1
	}
	if ld.end.torn {
		r.Torn = true
		r.TornFile, r.TornOffset = active.name, active.end
		r.TornRecords = ld.end.tornRecords
		l.cfg.Logger.Warn("truncated an incomplete batch at the end of the log", zap.String("file", r.TornFile),
			zap.Int64("offset", r.TornOffset), zap.Int("records", r.TornRecords))
	}
}

func (l *Log) startGoroutines() {
	if l.cfg.SealAfter > 0 {
		l.goroutines.Go(l.runSealer)
		l.wakeSealer <- struct{}{} // the recovered log may be unsealed
	}
	if !l.cfg.SyncPrepare {
		l.goroutines.Go(l.runPreparer)
	}
}

// runPreparer prepares one segment ahead of its use for each signal. It returns when stop is closed.
func (l *Log) runPreparer() {
	for {
		select {
		case <-l.stop:
			return
		case <-l.wakePreparer:
		}
		err := l.pool.prepareAhead()
		switch {
		case err == nil:
		case isNoSpace(err):
			l.cfg.Logger.Warn("no free space to prepare the next log segment", zap.String("dir", l.cfg.Dir),
				zap.Error(err))
		default:
			_ = l.fail(err)
		}
	}
}

// Close seals, makes the seal durable and closes the files. Later calls return ErrClosed; a second Close
// returns nil. After ErrFailed nothing is written.
func (l *Log) Close() error {
	l.writer.mu.Lock()
	if l.writer.closed {
		l.writer.mu.Unlock()
		return nil
	}
	l.writer.closed = true
	close(l.stop)
	l.writer.mu.Unlock()
	l.goroutines.Wait()

	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	var err error
	if l.failed.Load() == nil {
		err = l.sealDurably()
	}
	l.view.mu.Lock()
	l.view.closed = true
	segs := l.view.state.segments
	l.view.mu.Unlock()
	for _, seg := range segs {
		seg.release()
	}
	l.pool.close()
	_ = l.writer.dirFile.Close()
	return err
}

// Recovery describes the log as Open found it.
func (l *Log) Recovery() Recovery {
	r := l.recovery
	r.Removed = slices.Clone(r.Removed)
	return r
}

// FirstIndex returns the index of the oldest entry, 0 if the log is empty.
func (l *Log) FirstIndex() uint64 {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return l.view.state.first
}

// LastIndex returns the index of the newest entry, 0 if the log is empty.
func (l *Log) LastIndex() uint64 {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return l.view.state.last
}

// LastTerm returns the term of the newest entry, 0 if the log is empty.
func (l *Log) LastTerm() uint64 {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return l.view.state.lastTerm()
}

// Term returns the term of an entry without reading it, or ErrNotFound.
func (l *Log) Term(index uint64) (uint64, error) {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	if index == 0 || index < l.view.state.first || index > l.view.state.last {
		return 0, fmt.Errorf("%w: %d of %d..%d", ErrNotFound, index, l.view.state.first, l.view.state.last)
	}
	return l.view.state.termOf(index), nil
}

// fail makes the log reject every further write. It returns the error of the first failure.
func (l *Log) fail(cause error) error {
	err := fmt.Errorf("%w: %w", ErrFailed, cause)
	if l.failed.CompareAndSwap(nil, &err) {
		l.cfg.Logger.Error("the log failed; the process must stop", zap.String("dir", l.cfg.Dir),
			zap.Error(cause))
	}
	return *l.failed.Load()
}

// beginWrite checks that the log accepts writes, and records that one is in flight. The caller holds writer.mu, and must
// call endWrite.
func (l *Log) beginWrite() error {
	if l.writer.closed {
		return ErrClosed
	}
	if err := l.failed.Load(); err != nil {
		return *err
	}
	l.inFlight.Store(int64(l.sinceOpen()) + 1)
	return nil
}

func (l *Log) endWrite() { l.inFlight.Store(0) }

func (l *Log) sinceOpen() time.Duration { return time.Since(l.opened) }

// InFlightSince returns when the running write or sync began, if there is one. It takes no lock, so that it
// works while the disk hangs.
func (l *Log) InFlightSince() (time.Time, bool) {
	n := l.inFlight.Load()
	if n == 0 {
		return time.Time{}, false
	}
	return l.opened.Add(time.Duration(n - 1)), true
}
