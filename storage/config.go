package storage

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
)

// FS is the file system for all files of a store. Tests pass an in-memory one that can lose unsynced data.
type FS = vfs.FS

// DefaultFS returns the operating system's file system.
//
//nolint:ireturn // one of several file systems
func DefaultFS() FS { return vfs.Default }

// Defaults of Config and limits of its fields.
const (
	// DefaultMemTableSize is how many bytes a group collects in memory before they are flushed.
	DefaultMemTableSize = 64 << 20
	// MinMemTableSize is the smallest Config.MemTableSize.
	MinMemTableSize = 4 << 10
	// MaxMemTableSize is the largest Config.MemTableSize; Pebble's arenas end at 4 GiB.
	MaxMemTableSize = 1 << 30
	// DefaultMemTables is how many memtables may await a flush before commits block.
	DefaultMemTables = 4
	// flushDelay is how long a range delete stays in memory before it is
	// written out, so that disk space comes back on an idle group too.
	flushDelay = 30 * time.Second
	// DefaultCacheBytes is the default size of the shared block cache.
	DefaultCacheBytes = 256 << 20
	// DefaultOpenFiles is the default number of table files that the shared file cache keeps open.
	DefaultOpenFiles = 2000

	privateCacheBytes = 4 << 20
	fileCacheShards   = 4
)

// Config configures a store. Only Dir is required; the zero value of any other field selects its default.
type Config struct {
	// FS is the file system; default DefaultFS().
	FS FS
	// Dir is the group's state directory. It is created if it is missing, and nothing else may use it. The store leaves
	// unknown files in it alone.
	Dir string
	// Shared holds the caches that all stores of a process share; default: small private ones.
	Shared *Shared
	// MemTableSize is in bytes; default DefaultMemTableSize. Simulations use a small one.
	MemTableSize int
	// MemTables, at least 2; default DefaultMemTables.
	MemTables int
	// InstallSync is how many bytes of a checkpoint an Install receives between syncs; default InstallSyncBytes.
	InstallSync uint64
	// ReadOnly is for offline tools. Nothing is written or removed, and Commit and every snapshot operation fail. The
	// store must have been opened for writing before.
	ReadOnly bool
	// DB, with ReadOnly, names the database directory to open instead of the one in the pointer file. It is for salvage
	// when that file is corrupt or missing. The directory may hold an old state, or one that was never active.
	DB string
	// Logger receives the store's log; by default it is discarded.
	Logger *zap.Logger
	// Damaged is called for every corruption that Pebble finds, in a read or in the background. The error wraps
	// record.ErrDamaged and names the file. Pebble's locks are held, so it must neither block nor call the store.
	// Default: Fatal.
	Damaged func(error)
	// Fatal is called for failures after which the process must exit: a failed write of the manifest, or a background
	// write error other than a full disk. It must not call the store, and it should not return. If it does, the store
	// rejects all further writes. Default: log the error.
	Fatal func(error)
}

func (c *Config) applyDefaults() {
	if c.FS == nil {
		c.FS = DefaultFS()
	}
	c.MemTableSize = cmp.Or(c.MemTableSize, DefaultMemTableSize)
	c.MemTables = cmp.Or(c.MemTables, DefaultMemTables)
	c.InstallSync = cmp.Or(c.InstallSync, InstallSyncBytes)
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	if c.Fatal == nil {
		log := c.Logger
		c.Fatal = func(err error) { log.Error("storage failed", zap.Error(err)) }
	}
	if c.Damaged == nil {
		c.Damaged = c.Fatal
	}
}

func (c *Config) validate() error {
	switch {
	case c.Dir == "":
		return errors.New("storage: Dir is empty")
	case c.MemTableSize < MinMemTableSize || c.MemTableSize > MaxMemTableSize:
		return fmt.Errorf("storage: MemTableSize %d is not in %d to %d",
			c.MemTableSize, MinMemTableSize, MaxMemTableSize)
	case c.MemTables < 2:
		return fmt.Errorf("storage: MemTables %d is below 2", c.MemTables)
	}
	return nil
}

// Shared holds the block cache and the file cache of all stores of a process.
type Shared struct {
	cache *pebble.Cache
	files *pebble.FileCache

	releaseUnused func() // see LimitBlocks
}

// NewShared makes caches for cacheBytes of blocks and openFiles open table
// files; 0 means DefaultCacheBytes and DefaultOpenFiles. Memtables are charged
// to the block cache too.
func NewShared(cacheBytes int64, openFiles int) *Shared {
	if cacheBytes <= 0 {
		cacheBytes = DefaultCacheBytes
	}
	if openFiles <= 0 {
		openFiles = DefaultOpenFiles
	}
	return &Shared{cache: pebble.NewCache(cacheBytes), files: pebble.NewFileCache(fileCacheShards, openFiles)}
}

// EvictBlocks empties the block cache, which keeps its capacity. It must not be called after Close.
func (s *Shared) EvictBlocks() {
	release := s.cache.Reserve(int(s.cache.MaxSize()))
	release()
}

// Close releases the caches. Every store that uses them must be closed first.
func (s *Shared) Close() {
	s.files.Unref()
	s.cache.Unref()
}
