package disk

import (
	"errors"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// guardedFS adds two things to vfs.OnDiskFull: it handles a full disk in Preallocate, and it delays a new table after a
// failed one.
type guardedFS struct {
	vfs.FS

	guard *Guard
}

// Unwrap implements vfs.FS.
func (p guardedFS) Unwrap() vfs.FS { return p.FS }

// Create implements vfs.FS.
func (p guardedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if d := p.guard.createDelay(name); d > 0 {
		<-time.After(d)
	}
	f, err := p.FS.Create(name, c)
	if isTable(name) && err != nil {
		p.guard.recordTableFailure()
	}
	return p.wrapFile(f, isTable(name) || strings.HasPrefix(p.PathBase(name), manifestPrefix), err)
}

// OpenReadWrite implements vfs.FS.
func (p guardedFS) OpenReadWrite(
	name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption,
) (vfs.File, error) {
	f, err := p.FS.OpenReadWrite(name, c, opts...)
	return p.wrapFile(f, false, err)
}

// ReuseForWrite implements vfs.FS.
func (p guardedFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := p.FS.ReuseForWrite(oldname, newname, c)
	return p.wrapFile(f, false, err)
}

func (p guardedFS) wrapFile(f vfs.File, partOfFlush bool, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return guardedFile{f, p.guard, partOfFlush}, nil
}

// guardedFile is a file that may be written to.
type guardedFile struct {
	vfs.File

	guard       *Guard
	partOfFlush bool // a table or the manifest, whose failure fails a flush
}

// Write implements vfs.File.
func (f guardedFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	if err != nil && f.partOfFlush {
		f.guard.recordTableFailure()
	}
	return n, err
}

// Sync implements vfs.File.
func (f guardedFile) Sync() error {
	err := f.File.Sync()
	if err != nil && f.partOfFlush {
		f.guard.recordTableFailure()
	}
	return err
}

// SyncData implements vfs.File.
func (f guardedFile) SyncData() error {
	err := f.File.SyncData()
	if err != nil && f.partOfFlush {
		f.guard.recordTableFailure()
	}
	return err
}

// Preallocate implements vfs.File.
func (f guardedFile) Preallocate(off, length int64) error {
	err := f.File.Preallocate(off, length)
	if errors.Is(err, syscall.ENOSPC) {
		f.guard.onFull()
		err = f.File.Preallocate(off, length)
	}
	f.guard.pollSoon()
	return err
}

// Close implements vfs.File.
func (f guardedFile) Close() error {
	if f.partOfFlush {
		f.guard.pollSoon()
	}
	return f.File.Close()
}

// manifestPrefix starts the name of Pebble's manifest, which lists the tables. A flush that cannot update it has failed,
// like one that cannot write its table.
const manifestPrefix = "MANIFEST-"

// isTable reports whether name is that of a Pebble table.
func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

func (g *Guard) recordTableFailure() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tableFailedAt = time.Now()
}

// createDelay returns how long to wait before creating a file. It is positive only for a table, shortly after a failure.
func (g *Guard) createDelay(name string) time.Duration {
	if !isTable(name) {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.tableFailedAt.IsZero() {
		return 0
	}
	return RetryAfter - time.Since(g.tableFailedAt)
}
