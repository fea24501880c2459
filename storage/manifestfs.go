package storage

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// manifestFS fails the store when an open database cannot update its manifest, and hides that error from Pebble.
// Pebble 2.1 renumbers its level 0 tables before the update and does not undo that, because it expects its process to
// exit. If it continued after the error, it could panic before the node has shut down.
//
// Pebble therefore completes an update that is not on disk. stopFS keeps it from deleting the replaced tables, and
// code that reports durability must call Store.checkFailed after Pebble has returned.
type manifestFS struct {
	stopFS

	handle *handle
}

// Create implements vfs.FS.
func (m manifestFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.stopFS.Create(name, c)
	base := m.PathBase(name)
	if m.PathDir(name) != m.handle.path || !strings.Contains(base, "MANIFEST-") { // its marker contains the name too
		return f, err
	}
	if err != nil {
		if err := m.hideError("create", name, err); err != nil {
			return nil, err
		}
		return vfs.NewMem().Create(base, c)
	}
	return manifestFile{File: f, fs: m, name: name}, nil
}

// hideError reports an error as fatal and returns nil. While the database is being opened it returns the error, which
// fails the open.
func (m manifestFS) hideError(op, name string, err error) error {
	if err == nil || !m.handle.opened.Load() {
		return err
	}
	if m.stopped() == nil {
		m.fatal(fmt.Errorf("%s %s: %w", op, name, err))
	}
	return nil
}

// manifestFile is a manifest or its marker.
type manifestFile struct {
	vfs.File

	fs   manifestFS
	name string
}

// Write implements vfs.File.
func (f manifestFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	if err := f.fs.hideError("write", f.name, err); err != nil {
		return n, err
	}
	return len(p), nil
}

// Sync implements vfs.File.
func (f manifestFile) Sync() error { return f.fs.hideError("sync", f.name, f.File.Sync()) }

// Close implements vfs.File.
func (f manifestFile) Close() error { return f.fs.hideError("close", f.name, f.File.Close()) }
