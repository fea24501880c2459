package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// SyncDir makes the entries of a directory durable.
func SyncDir(fsys FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return fmt.Errorf("open directory %s: %w", dir, err)
	}
	return errors.Join(d.Sync(), d.Close())
}

// makeDir makes dir and its missing parents, each durably.
func makeDir(fsys FS, dir string) error {
	if _, err := fsys.Stat(dir); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := fsys.PathDir(dir)
	if parent != dir {
		if err := makeDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make directory %s: %w", dir, err)
	}
	return SyncDir(fsys, parent)
}

// WriteFile writes a file and syncs it. The caller must sync the directory.
func WriteFile(fsys FS, name string, data []byte) error {
	f, err := fsys.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// errNotReplaced marks an error of replaceFile after which the old file is certain to be unchanged.
var errNotReplaced = errors.New("not replaced")

// replaceFile replaces dir/name durably and atomically.
func replaceFile(fsys FS, dir, name string, data []byte) error {
	path := fsys.PathJoin(dir, name)
	if err := WriteFile(fsys, path+tmpSuffix, data); err != nil {
		return fmt.Errorf("%w: %w", errNotReplaced, err)
	}
	if err := fsys.Rename(path+tmpSuffix, path); err != nil {
		return fmt.Errorf("rename %s: %w", path+tmpSuffix, err)
	}
	return SyncDir(fsys, dir)
}

const tmpSuffix = ".tmp"

// maxReadBytes is far above the size of a valid file. A larger one is read in part, and so found to be corrupt.
const maxReadBytes = 16 << 20

// ReadFile returns the content of a small file.
func ReadFile(fsys FS, name string) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, maxReadBytes))
	return b, errors.Join(err, f.Close())
}

// removeTree removes a directory and makes that durable.
func removeTree(fsys FS, parent, name string) error {
	if err := fsys.RemoveAll(fsys.PathJoin(parent, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove %s: %w", fsys.PathJoin(parent, name), err)
	}
	return SyncDir(fsys, parent)
}
