package storage

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// failureDelay slows Create and Open after the store has failed. Without it Pebble would spin, because it retries a flush,
// and the read of a table's statistics, immediately and forever.
const failureDelay = 100 * time.Millisecond

// stopFS rejects all writes after the store has failed. Pebble 2.1 expects the process to exit in Logger.Fatalf, when it
// is unknown whether its last write is on disk. Here that call returns, because a shutdown takes a while, and Pebble
// retries the write. A manifest whose sync failed once would then record the same flush twice, and become unreadable.
type stopFS struct {
	vfs.FS

	stopped         func() error // returns an error once the store has failed
	fatal           func(error)  // fails the store and calls Config.Fatal
	unsyncedMarkers *sync.Map    // set of the directories with a new marker file that is not synced yet
}

func (s stopFS) wrapFile(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return stopFile{File: f, stopped: s.stopped}, nil
}

// Create implements vfs.FS.
func (s stopFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := s.stopped(); err != nil {
		<-time.After(failureDelay)
		return nil, err
	}
	f, err := s.wrapFile(s.FS.Create(name, c))
	if err == nil && isMarker(s.PathBase(name)) {
		s.unsyncedMarkers.Store(s.PathDir(name), true)
	}
	return f, err
}

// Open implements vfs.FS.
func (s stopFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if s.stopped() != nil {
		<-time.After(failureDelay)
	}
	return s.FS.Open(name, o...)
}

// OpenReadWrite implements vfs.FS.
func (s stopFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	if err := s.stopped(); err != nil {
		return nil, err
	}
	return s.wrapFile(s.FS.OpenReadWrite(name, c, o...))
}

// ReuseForWrite implements vfs.FS.
func (s stopFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := s.stopped(); err != nil {
		return nil, err
	}
	return s.wrapFile(s.FS.ReuseForWrite(oldname, newname, c))
}

// OpenDir implements vfs.FS; a directory is opened to be synced.
func (s stopFS) OpenDir(name string) (vfs.File, error) {
	f, err := s.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return stopDir{stopFile: stopFile{File: f, stopped: s.stopped}, fs: s, name: name}, nil
}

// Link implements vfs.FS.
func (s stopFS) Link(oldname, newname string) error {
	if err := s.stopped(); err != nil {
		return err
	}
	return s.FS.Link(oldname, newname)
}

// Rename implements vfs.FS.
func (s stopFS) Rename(oldname, newname string) error {
	if err := s.stopped(); err != nil {
		return err
	}
	return s.FS.Rename(oldname, newname)
}

// Remove implements vfs.FS. After a failure, the manifest on disk may still need a file that Pebble considers obsolete.
func (s stopFS) Remove(name string) error {
	if err := s.stopped(); err != nil {
		return err
	}
	return s.FS.Remove(name)
}

// RemoveAll implements vfs.FS.
func (s stopFS) RemoveAll(name string) error {
	if err := s.stopped(); err != nil {
		return err
	}
	return s.FS.RemoveAll(name)
}

// MkdirAll implements vfs.FS.
func (s stopFS) MkdirAll(dir string, perm os.FileMode) error {
	if err := s.stopped(); err != nil {
		return err
	}
	return s.FS.MkdirAll(dir, perm)
}

// Unwrap returns the file system underneath.
func (s stopFS) Unwrap() vfs.FS { return s.FS }

// stopFile is a file, or a directory, of a stopFS.
type stopFile struct {
	vfs.File

	stopped func() error
}

// Write implements vfs.File.
func (f stopFile) Write(p []byte) (int, error) {
	if err := f.stopped(); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

// WriteAt implements vfs.File.
func (f stopFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.stopped(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, off)
}

// Preallocate implements vfs.File.
func (f stopFile) Preallocate(off, length int64) error {
	if err := f.stopped(); err != nil {
		return err
	}
	return f.File.Preallocate(off, length)
}

// Sync implements vfs.File. After a failure, even earlier writes are not synced.
func (f stopFile) Sync() error {
	if err := f.stopped(); err != nil {
		return err
	}
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f stopFile) SyncData() error {
	if err := f.stopped(); err != nil {
		return err
	}
	return f.File.SyncData()
}

// SyncTo implements vfs.File.
func (f stopFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.stopped(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}

// stopDir is a directory of a stopFS.
type stopDir struct {
	stopFile

	fs   stopFS
	name string
}

// Sync implements vfs.File. Pebble panics if it cannot sync a marker that it has moved, and the process would exit with
// the wrong message and exit code. That error is therefore reported as fatal and hidden from Pebble. Once the store has
// failed, every error is hidden; no flush is reported as durable from then on.
func (d stopDir) Sync() error {
	err := d.stopFile.Sync()
	_, hasNewMarker := d.fs.unsyncedMarkers.LoadAndDelete(d.name)
	if err != nil && d.stopped() == nil {
		if !hasNewMarker {
			return err
		}
		d.fs.fatal(fmt.Errorf("sync %s: %w", d.name, err))
	}
	return nil
}
