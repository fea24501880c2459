package disk

import (
	"errors"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// quotaError makes EDQUOT count as ENOSPC. An exhausted quota of a user or an ext4 project is a full disk for this
// process, but Pebble recognizes only ENOSPC. Unwrap must return a single error, because Pebble checks the end of the chain.
type quotaError struct{ err error }

// Error names the operation, the file and the quota.
func (e quotaError) Error() string { return e.err.Error() }

// Unwrap makes errors.Is find ENOSPC.
func (e quotaError) Unwrap() error { return syscall.ENOSPC }

// Is makes errors.Is find EDQUOT and the cause, too.
func (e quotaError) Is(target error) bool { return errors.Is(e.err, target) }

func quotaAsDiskFull(err error) error {
	if errors.Is(err, syscall.EDQUOT) {
		return quotaError{err}
	}
	return err
}

// quotaFS is a file system that reports an exhausted quota as a full disk.
type quotaFS struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (q quotaFS) Unwrap() vfs.FS { return q.FS }

// Create implements vfs.FS.
func (q quotaFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return wrapQuotaFile(q.FS.Create(name, c))
}

// OpenReadWrite implements vfs.FS.
func (q quotaFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return wrapQuotaFile(q.FS.OpenReadWrite(name, c, opts...))
}

// ReuseForWrite implements vfs.FS.
func (q quotaFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return wrapQuotaFile(q.FS.ReuseForWrite(oldname, newname, c))
}

// Link implements vfs.FS.
func (q quotaFS) Link(oldname, newname string) error {
	return quotaAsDiskFull(q.FS.Link(oldname, newname))
}

// Rename implements vfs.FS.
func (q quotaFS) Rename(oldname, newname string) error {
	return quotaAsDiskFull(q.FS.Rename(oldname, newname))
}

// MkdirAll implements vfs.FS.
func (q quotaFS) MkdirAll(dir string, perm os.FileMode) error {
	return quotaAsDiskFull(q.FS.MkdirAll(dir, perm))
}

// quotaFile is a file of a quotaFS that may be written to.
type quotaFile struct{ vfs.File }

func wrapQuotaFile(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, quotaAsDiskFull(err)
	}
	return quotaFile{f}, nil
}

// Write implements vfs.File.
func (f quotaFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	return n, quotaAsDiskFull(err)
}

// WriteAt implements vfs.File.
func (f quotaFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	return n, quotaAsDiskFull(err)
}

// Preallocate implements vfs.File.
func (f quotaFile) Preallocate(off, length int64) error {
	return quotaAsDiskFull(f.File.Preallocate(off, length))
}

// Sync implements vfs.File.
func (f quotaFile) Sync() error { return quotaAsDiskFull(f.File.Sync()) }

// SyncData implements vfs.File.
func (f quotaFile) SyncData() error { return quotaAsDiskFull(f.File.SyncData()) }

// SyncTo implements vfs.File.
func (f quotaFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	return full, quotaAsDiskFull(err)
}
