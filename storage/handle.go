package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// handle is one open database. The store switches to a new handle when a snapshot is installed. Running reads keep the
// handle that they started with.
type handle struct {
	db           *pebble.DB
	lock         *pebble.Lock
	compactions  *compactionScheduler
	name         string // within the group's directory
	path         string
	manifestPath string // the newest manifest at the time of the open, for error messages
	opened       atomic.Bool

	refs          int  // guarded by Store.mu; the store itself holds one
	removeOnClose bool // guarded by Store.mu

	deferred deferredBatch
	busy     busyStreams
	pacer    tablePacer

	uncheckedBytes int           // committed since waitForCapacity last checked; guarded by Store.commitMu
	progress       chan struct{} // signals the end of a flush or a compaction; capacity 1
	flushState     flushTracker
	flushCount     atomic.Uint64          // completed flushes
	corruptFile    atomic.Pointer[string] // file of the last corruption found

	durableMu sync.Mutex
	durable   durableCache // guarded by durableMu
}

// durableCache caches the result of durableReach.
type durableCache struct {
	known      bool
	flushCount uint64 // handle.flushCount when reach was read
	reach      uint64
}

type openMode int

const (
	modeOpen openMode = iota
	modeCreate
	modeReadOnly
	modeVerify // read-only, outside of the shared caches
)

// pebbleFormat is pinned. A newer Pebble must not upgrade the files automatically, because a replica that runs an older
// release has to open checkpoints of them.
const pebbleFormat = pebble.FormatTableFormatV6

// Pebble's tuning. l0CompactionThreshold and l0StopWrites count the sublevels of level 0: at the first Pebble compacts it,
// and at the second commits wait (isBacklogged).
const (
	bloomBitsPerKey       = 10
	blockSize             = 16 << 10
	indexBlockSize        = 64 << 10
	l0CompactionThreshold = 16
	l0StopWrites          = 64
	// Each table leaves level 0 in a compaction of its own. With larger tables than Pebble's 2 MiB, a round of those ends
	// before the next flush.
	l0TableSize = 8 << 20
)

// openDB opens or creates a database. The caller closes it with retire, release or closeHandle.
func (s *Store) openDB(name string, mode openMode) (*handle, error) {
	h := &handle{
		name: name, path: s.fs.PathJoin(s.cfg.Dir, name), refs: 1, compactions: &compactionScheduler{stopped: s.checkFailed},
		progress: make(chan struct{}, 1),
	}
	h.manifestPath = h.path
	if mode == modeCreate {
		if err := makeDir(s.fs, h.path); err != nil {
			return nil, err
		}
	} else if err := h.inspectFiles(s.fs); err != nil {
		return nil, err
	}
	var err error
	// Take the lock here instead of in pebble.Open, so that openError never mistakes "in use" for corruption.
	h.lock, err = pebble.LockDirectory(h.path, s.fs)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", h.path, err)
	}
	if mode == modeOpen {
		err = h.removeWALs(s.fs)
	}
	if err == nil {
		h.db, err = pebble.Open(h.path, s.pebbleOptions(h, mode))
	}
	if err != nil {
		return nil, errors.Join(openError(s.fs, h, err), h.lock.Close())
	}
	h.opened.Store(true)
	h.compactions.startScheduling(h.db)
	s.handles.Add(1)
	return h, nil
}

// removeWALs removes Pebble's write-ahead logs, which are always empty. If it found one, Pebble would flush during the
// open, and on a full disk it would retry that forever in a tight loop.
func (h *handle) removeWALs(fsys FS) error {
	names, err := fsys.List(h.path)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			if err := fsys.Remove(fsys.PathJoin(h.path, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// openError classifies a failure of pebble.Open as corruption, unless it is an operating system error other than a
// missing file. The pointer file only names databases that were complete, so any other failure means corrupt files.
func openError(fsys FS, h *handle, err error) error {
	if _, ok := errors.AsType[syscall.Errno](err); ok && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("open %s: %w", h.path, err)
	}
	return &record.FileError{
		File:  fileNamedIn(fsys, h.path, err.Error()),
		Cause: fmt.Errorf("%w: open %s: %w", record.ErrDamaged, h.path, err),
	}
}

// fileNamedIn returns the file in dir that an error text of Pebble mentions, by name or by table number. If there is
// none, it returns dir.
func fileNamedIn(fsys FS, dir, text string) string {
	names, err := fsys.List(dir)
	if err != nil {
		return dir
	}
	for _, name := range names {
		number, isTable := strings.CutSuffix(name, ".sst")
		namesTable := isTable && strings.Contains(text, number)
		if strings.Contains(text, name) || namesTable {
			return fsys.PathJoin(dir, name)
		}
	}
	if m := tableNumber(text); m != "" {
		return fsys.PathJoin(dir, m+".sst")
	}
	return dir
}

// tableNumber returns the first number of at least six digits in text, as Pebble numbers its tables, or "".
func tableNumber(text string) string {
	for _, word := range strings.FieldsFunc(text, func(r rune) bool { return r < '0' || r > '9' }) {
		if len(word) >= 6 {
			return word
		}
	}
	return ""
}

// formatMarker starts the name of Pebble's format marker file. The name ends in the format's number.
const formatMarker = "marker.format-version."

// inspectFiles rejects the files of a newer Pebble with record.ErrFormat, so that they are not reported as corrupt.
//
// It also sets manifestPath. Pebble treats a corrupt end of the manifest as a torn write and silently omits the tables
// listed there, so errors about missing rows name the manifest.
func (h *handle) inspectFiles(fsys FS) error {
	names, err := fsys.List(h.path)
	if errors.Is(err, fs.ErrNotExist) {
		return record.Damaged(h.path, "is missing")
	}
	if err != nil {
		return fmt.Errorf("list %s: %w", h.path, err)
	}
	for _, name := range names {
		if file := fsys.PathJoin(h.path, name); strings.HasPrefix(name, "MANIFEST-") && file > h.manifestPath {
			h.manifestPath = file
		}
		rest, ok := strings.CutPrefix(name, formatMarker)
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(rest[strings.LastIndexByte(rest, '.')+1:], 10, 32)
		if err == nil && pebble.FormatMajorVersion(n) > pebble.FormatNewest {
			return fmt.Errorf("%w: %s has Pebble format %d, this build knows up to %d",
				record.ErrFormat, h.path, n, pebble.FormatNewest)
		}
	}
	return nil
}

func (s *Store) pebbleOptions(h *handle, mode openMode) *pebble.Options {
	paced := pacedFS{FS: s.fs, pacer: &h.pacer}
	stop := stopFS{FS: markerFS{paced}, stopped: s.checkFailed, fatal: s.reportFatal, unsyncedMarkers: &sync.Map{}}
	o := &pebble.Options{
		FS:                          &manifestFS{stopFS: stop, handle: h},
		DisableWAL:                  true,
		ErrorIfNotExists:            mode != modeCreate,
		ErrorIfExists:               mode == modeCreate,
		ReadOnly:                    mode == modeReadOnly || mode == modeVerify,
		FormatMajorVersion:          pebbleFormat,
		Lock:                        h.lock,
		MemTableSize:                uint64(s.cfg.MemTableSize),
		MemTableStopWritesThreshold: neverMemTables,
		L0CompactionThreshold:       l0CompactionThreshold,
		L0CompactionFileThreshold:   l0Tables,
		L0StopWritesThreshold:       neverL0,
		FlushDelayDeleteRange:       flushDelay,
		CompactionConcurrencyRange:  func() (int, int) { return 1, 2 },
		Logger:                      pebbleLogger{log: s.log.WithOptions(zap.AddCallerSkip(1)), fatal: s.reportFatal},
		EventListener:               s.newEventListener(h, mode),
		CacheSize:                   privateCacheBytes,
	}
	o.TargetFileSizes[0], o.TargetFileSizes[1] = l0TableSize, l0TableSize/2 // Pebble doubles it for each further level
	o.Experimental.CompactionScheduler = h.compactions
	o.Experimental.SpanPolicyFunc = h.busy.spanPolicy
	// In a queue every flush is dense with tombstones. Compacting for that reason alone rewrites the live rows around them
	// again and again; the ordinary compactions already weigh the space that tombstones free.
	o.Experimental.TombstoneDenseCompactionThreshold = -1
	if s.cfg.Shared != nil && mode != modeVerify {
		o.Cache, o.FileCache = s.cfg.Shared.cache, s.cfg.Shared.files
	}
	for i := range o.Levels {
		o.Levels[i].BlockSize = blockSize
		o.Levels[i].IndexBlockSize = indexBlockSize
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(bloomBitsPerKey) // in the last level, only FindID uses it
	}
	return o
}

// wrapCorruption converts a corruption error of Pebble into one that wraps record.ErrDamaged and names the file. It
// returns other errors, and nil, unchanged.
func (h *handle) wrapCorruption(err error) error {
	if err == nil || !pebble.IsCorruptionError(err) {
		return err
	}
	path := h.path
	if p := h.corruptFile.Load(); p != nil {
		path = *p
	}
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		path, err = info.Path, info.Details // omits the line that Pebble adds to the details
	}
	return record.Damaged(path, "%w", err)
}

// malformedRow returns the error for a row that cannot be decoded. The checksum of its block was valid, so the row was
// written incorrectly, or by a build that changed the format without raising its version.
func (h *handle) malformedRow(key []byte, err error) error {
	return record.Damaged(h.path, "row %q: %w", key, err)
}

// get calls f with the value of a key, which is valid during the call. ok reports whether the key exists.
func (h *handle) get(key []byte, f func(val []byte) error) (ok bool, err error) {
	return h.getFrom(h.db, key, f)
}

func (h *handle) getFrom(rows pebble.Reader, key []byte, f func(val []byte) error) (ok bool, err error) {
	val, closer, err := rows.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, h.wrapCorruption(err)
	}
	if err := f(val); err != nil {
		return true, errors.Join(h.malformedRow(key, err), closer.Close())
	}
	return true, h.wrapCorruption(closer.Close())
}

// putStoreRow writes one of the store's own rows outside of a batch.
func (h *handle) putStoreRow(name string, val []byte) error {
	if err := h.writeDeferred(); err != nil { // the row may claim that earlier commits are present
		return err
	}
	return h.wrapCorruption(h.db.Set(storeKey(nil, name), val, pebble.NoSync))
}

// rewriteFormatRow writes the format row again, unchanged, so that the memtable is not empty.
func (h *handle) rewriteFormatRow() error {
	var version []byte
	_, err := h.get(storeKey(nil, rowFormat), func(v []byte) error {
		version = slices.Clone(v)
		return nil
	})
	if err != nil || version == nil {
		return err
	}
	return h.putStoreRow(rowFormat, version)
}

// loadApplied checks the format version and reads the state's position in the Raft log.
func (h *handle) loadApplied() (Applied, error) {
	var a Applied
	ok, err := h.get(storeKey(nil, rowFormat), func(v []byte) error {
		if len(v) != 4 {
			return fmt.Errorf("%w: format version of %d bytes", record.ErrFormat, len(v))
		}
		if n := binary.BigEndian.Uint32(v); n != FormatVersion {
			return &versionError{found: n}
		}
		return nil
	})
	switch version, isVersionError := errors.AsType[*versionError](err); {
	case isVersionError:
		return a, fmt.Errorf("%w: %s has format version %d, this build knows %d",
			record.ErrFormat, h.path, version.found, FormatVersion)
	case err != nil:
		return a, err
	case !ok:
		return a, record.Damaged(h.manifestPath, "lists no table that contains the format version")
	}
	for _, row := range []struct {
		name  string
		parse func([]byte) error
	}{
		{rowApplied, a.parseApplied},
		{rowConf, a.parseConf},
		{rowCovered, a.parseCovered},
	} {
		if _, err := h.get(storeKey(nil, row.name), row.parse); err != nil {
			return a, err
		}
	}
	return a, nil
}

// versionError carries a format version out of a row's parser.
type versionError struct{ found uint32 }

func (e *versionError) Error() string { return fmt.Sprintf("format version %d", e.found) }

const appliedSize = 8 + 8 + record.FenceSize + 8

func appendApplied(dst []byte, a *Applied) []byte {
	dst = binary.BigEndian.AppendUint64(dst, a.Index)
	dst = binary.BigEndian.AppendUint64(dst, a.Term)
	dst = record.AppendFence(dst, a.Fence)
	return binary.BigEndian.AppendUint64(dst, uint64(a.Time))
}

func (a *Applied) parseApplied(v []byte) (err error) {
	if len(v) != appliedSize {
		return fmt.Errorf("%w: applied row of %d bytes, want %d", record.ErrFormat, len(v), appliedSize)
	}
	a.Index, a.Term = binary.BigEndian.Uint64(v), binary.BigEndian.Uint64(v[8:])
	a.Time = int64(binary.BigEndian.Uint64(v[appliedSize-8:]))
	a.Fence, err = record.ParseFence(v[16 : appliedSize-8])
	return err
}

func (a *Applied) parseConf(v []byte) error {
	if len(v) < 8 {
		return fmt.Errorf("%w: configuration row of %d bytes", record.ErrFormat, len(v))
	}
	a.ConfIndex, a.Conf = binary.BigEndian.Uint64(v), slices.Clone(v[8:])
	return nil
}

func (a *Applied) parseCovered(v []byte) (err error) {
	a.Covered, err = parseUint64(v)
	return err
}

func parseUint64(v []byte) (uint64, error) {
	if len(v) != 8 {
		return 0, fmt.Errorf("%w: word of %d bytes", record.ErrFormat, len(v))
	}
	return binary.BigEndian.Uint64(v), nil
}

// durableReach returns the reach of the flushed tables, ignoring the memtables. The result is cached until the next flush.
func (h *handle) durableReach() (uint64, error) {
	h.durableMu.Lock()
	defer h.durableMu.Unlock()
	// Load the count before the read. A flush in between then causes one more read, and never a stale result.
	flushCount := h.flushCount.Load()
	if h.durable.known && h.durable.flushCount == flushCount {
		return h.durable.reach, nil
	}
	lower := storeKey(nil, "")
	it, err := h.db.NewIter(&pebble.IterOptions{
		LowerBound: lower, UpperBound: appendSuccessor(nil, lower), OnlyReadGuaranteedDurable: true,
	})
	if err != nil {
		return 0, h.wrapCorruption(err)
	}
	var a Applied
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		switch string(it.Key()[1:]) {
		case rowApplied:
			err = a.parseApplied(it.Value())
		case rowCovered:
			err = a.parseCovered(it.Value())
		}
	}
	err = errors.Join(err, it.Close())
	if err != nil {
		return 0, h.wrapCorruption(err)
	}
	h.durable = durableCache{known: true, flushCount: flushCount, reach: a.Reach()}
	return h.durable.reach, nil
}
