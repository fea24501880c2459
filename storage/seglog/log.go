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
	w struct {
		mu      sync.Mutex
		closed  bool
		dirFile vfs.File
		enc     batch
		// sealed is true if a seal lies at the end of the active segment. The next batch overwrites it.
		sealed bool
		// The versions of the seal payload that were last written in a batch, and in a seal.
		durable, inSeal uint64
		// payloadAt is when a batch last carried a payload, as time since opened.
		payloadAt time.Duration
	}

	// view is the state that readers see. Only the holder of writer.mu changes it, and may therefore read it without
	// view.mu. The exceptions are the seal payload and the cache of OldestTime.
	view struct {
		mu     sync.RWMutex
		st     state
		tail   tail
		closed bool
		// payloadVersion increases with each SetSealPayload.
		version uint64
		// oldestTime caches the time of the entry at oldestIndex. truncations counts the suffix truncations and resets,
		// which can put another entry at that index.
		oldest   int64
		oldestOf uint64
		cuts     uint64
	}

	failed atomic.Pointer[error]
	// unconfirmed suppresses seals; see Config.AwaitConfirm.
	unconfirmed atomic.Bool
	// inFlight is when the running write began, as ns since opened plus 1. It is 0 when no write is running.
	inFlight atomic.Int64
	// lastWrite is when the last batch became durable, as ns since opened.
	written atomic.Int64

	counters counters
	// buffers are *[]byte for reads from disk.
	buffers sync.Pool

	stop chan struct{}
	wake chan struct{}
	prep chan struct{}
	wg   sync.WaitGroup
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
	cfg = cfg.defaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := cfg.FS.MkdirAll(cfg.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("seglog: create %s: %w", cfg.Dir, err)
	}
	l := &Log{
		cfg: cfg, opened: time.Now(),
		stop: make(chan struct{}), wake: make(chan struct{}, 1), prep: make(chan struct{}, 1),
	}
	if err := l.recover(); err != nil {
		return nil, err
	}
	l.start()
	return l, nil
}

// recoverFromDisk replays the log's files, or creates an empty log, and prepares it for writes.
func (l *Log) recover() (err error) {
	ld, err := load(l.cfg.FS, l.cfg.Dir, nil)
	defer func() {
		if err != nil {
			ld.close()
			if l.pool != nil {
				l.pool.close()
			}
			if l.w.dirFile != nil {
				_ = l.w.dirFile.Close()
			}
		}
	}()
	if err != nil {
		return err
	}
	if l.w.dirFile, err = l.cfg.FS.OpenDir(l.cfg.Dir); err != nil {
		return fmt.Errorf("seglog: open %s: %w", l.cfg.Dir, err)
	}
	if l.pool, err = newPool(&l.cfg); err != nil {
		return err
	}
	if err := l.settle(ld); err != nil {
		return err
	}
	if ld.fresh {
		if err := l.create(ld); err != nil {
			return err
		}
	}
	l.adopt(ld)
	return nil
}

// prepareFiles syncs the files that were replayed, reuses or removes the unlisted ones, and opens the last segment for
// writing.
func (l *Log) settle(ld *loaded) error {
	// The previous process may have been killed between a rename or write and its sync. Entries that are served from now
	// on must survive a later power failure.
	if err := l.w.dirFile.Sync(); err != nil {
		return fmt.Errorf("seglog: sync %s: %w", l.cfg.Dir, err)
	}
	for _, seg := range ld.st.segs {
		l.pool.number = max(l.pool.number, seg.number)
	}
	for _, name := range ld.unlisted {
		kept, err := l.pool.adopt(name)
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
	active := ld.st.active()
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
func (l *Log) create(ld *loaded) error {
	if err := syncAncestors(l.cfg.FS, l.cfg.Dir); err != nil {
		return err
	}
	seg, err := l.pool.take()
	if err != nil {
		return err
	}
	ld.st.segs = []*segment{seg}
	_, err = replaceList(l.cfg.FS, l.cfg.Dir, l.w.dirFile, []listEntry{seg.listed()})
	if err != nil && isNoSpace(err) {
		return noSpace("create the segment list", err)
	}
	if err != nil {
		return fmt.Errorf("seglog: %w", err)
	}
	return nil
}

// initFromReplay sets the log's in-memory state and its Recovery from the result of the replay.
func (l *Log) adopt(ld *loaded) {
	l.view.st = ld.st
	l.view.tail = tail{budget: l.cfg.TailBytes}
	l.w.sealed = ld.end.sealed
	if len(ld.st.payload) > 0 {
		// A payload that only the seal holds must be written again when a batch overwrites the seal.
		l.view.version, l.w.inSeal = 1, 1
		if !ld.payloadSealed {
			l.w.durable = 1
		}
	}
	active := ld.st.active()
	blank := len(ld.st.segs) == 1 && active.end == segmentHeaderSize && !ld.end.torn
	l.unconfirmed.Store(l.cfg.AwaitConfirm && !ld.end.sealed && !blank)
	r := &l.recovery
	r.Segments, r.Bytes = len(ld.st.segs), ld.st.bytes()
	r.Sealed = ld.end.sealed
	if ld.st.last > 0 {
		r.Entries = ld.st.last - ld.st.first + 1
	}
	if ld.end.torn {
		r.Torn = true
		r.TornFile, r.TornOffset = active.name, active.end
		r.TornRecords = ld.end.tornRecords
		l.cfg.Logger.Warn("truncated an incomplete batch at the end of the log", zap.String("file", r.TornFile),
			zap.Int64("offset", r.TornOffset), zap.Int("records", r.TornRecords))
	}
}

func (l *Log) start() {
	if l.cfg.SealAfter > 0 {
		l.wg.Go(l.sealer)
		l.wake <- struct{}{} // the recovered log may be unsealed
	}
	if !l.cfg.SyncPrepare {
		l.wg.Go(l.preparer)
	}
}

// runPreparer prepares one segment ahead of its use for each signal. It returns when stop is closed.
func (l *Log) preparer() {
	for {
		select {
		case <-l.stop:
			return
		case <-l.prep:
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
	l.w.mu.Lock()
	if l.w.closed {
		l.w.mu.Unlock()
		return nil
	}
	l.w.closed = true
	close(l.stop)
	l.w.mu.Unlock()
	l.wg.Wait()

	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	var err error
	if l.failed.Load() == nil {
		err = l.sealDurably()
	}
	l.view.mu.Lock()
	l.view.closed = true
	segs := l.view.st.segs
	l.view.mu.Unlock()
	for _, seg := range segs {
		seg.release()
	}
	l.pool.close()
	_ = l.w.dirFile.Close()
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
	return l.view.st.first
}

// LastIndex returns the index of the newest entry, 0 if the log is empty.
func (l *Log) LastIndex() uint64 {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return l.view.st.last
}

// LastTerm returns the term of the newest entry, 0 if the log is empty.
func (l *Log) LastTerm() uint64 {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return l.view.st.lastTerm()
}

// Last returns the newest entry's index and term as one consistent pair, both 0 if the log is empty.
func (l *Log) Last() (index, term uint64) {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	return l.view.st.last, l.view.st.lastTerm()
}

// Term returns the term of an entry without reading it, or ErrNotFound.
func (l *Log) Term(index uint64) (uint64, error) {
	l.view.mu.RLock()
	defer l.view.mu.RUnlock()
	if index == 0 || index < l.view.st.first || index > l.view.st.last {
		return 0, fmt.Errorf("%w: %d of %d..%d", ErrNotFound, index, l.view.st.first, l.view.st.last)
	}
	return l.view.st.termOf(index), nil
}

// MaxEntryBytes is the largest Ext plus Data that Append accepts in one entry.
func (l *Log) MaxEntryBytes() int64 { return maxEntryBytes(l.cfg.SegmentSize) }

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
func (l *Log) begin() error {
	if l.w.closed {
		return ErrClosed
	}
	if err := l.failed.Load(); err != nil {
		return *err
	}
	l.inFlight.Store(int64(l.elapsed()) + 1)
	return nil
}

func (l *Log) end() { l.inFlight.Store(0) }

func (l *Log) elapsed() time.Duration { return time.Since(l.opened) }

// InFlightSince returns when the running write or sync began, if there is one. It takes no lock, so that it
// works while the disk hangs.
func (l *Log) InFlightSince() (time.Time, bool) {
	n := l.inFlight.Load()
	if n == 0 {
		return time.Time{}, false
	}
	return l.opened.Add(time.Duration(n - 1)), true
}
