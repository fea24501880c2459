package dev

import "github.com/cockroachdb/pebble/v2/vfs"

// unsyncedFS never waits for the disk, because the data does not outlive the process.
type unsyncedFS struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (u unsyncedFS) Unwrap() vfs.FS { return u.FS }

// Create implements vfs.FS.
func (u unsyncedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return withoutSyncs(u.FS.Create(name, category))
}

// OpenReadWrite implements vfs.FS.
func (u unsyncedFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return withoutSyncs(u.FS.OpenReadWrite(name, category, options...))
}

// ReuseForWrite implements vfs.FS.
func (u unsyncedFS) ReuseForWrite(oldName, newName string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return withoutSyncs(u.FS.ReuseForWrite(oldName, newName, category))
}

// OpenDir implements vfs.FS.
func (u unsyncedFS) OpenDir(name string) (vfs.File, error) { return withoutSyncs(u.FS.OpenDir(name)) }

type unsyncedFile struct{ vfs.File }

func withoutSyncs(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{file}, nil
}

// Sync implements vfs.File.
func (unsyncedFile) Sync() error { return nil }

// SyncData implements vfs.File.
func (unsyncedFile) SyncData() error { return nil }

// SyncTo implements vfs.File.
func (unsyncedFile) SyncTo(int64) (fullSync bool, err error) { return true, nil }
