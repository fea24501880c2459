package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// LockOffline is TryLock for a command that works on the directory of a stopped node. If root runs it on the directory of
// another user, Release gives that user the files that root has created, so that the node can still open them.
func LockOffline(dir string) (*Lock, error) {
	owner := findOwner(dir)
	if os.Geteuid() != 0 || owner == nil {
		return TryLock(dir)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	lock, err := TryLock(dir)
	if err != nil {
		return nil, err
	}
	lock.ownership = &ownership{dir: dir, user: int(owner.Uid), group: int(owner.Gid)}
	for _, entry := range entries {
		if name := entry.Name(); name != "NODE" && name != "groups" {
			lock.ownership.untouched = append(lock.ownership.untouched, name)
		}
	}
	return lock, nil
}

// ownership says to whom the files of a directory must belong.
type ownership struct {
	dir         string
	user, group int
	untouched   []string // entries that no command replaces, such as lost+found or a file of the operator
}

// restoreOwner does nothing if o is nil.
func (o *ownership) restoreOwner() error {
	if o == nil {
		return nil
	}
	if err := o.chownTree(); err != nil {
		return fmt.Errorf("cannot keep the owner of the files: %w; run chown -R %d:%d %s", err, o.user, o.group, o.dir)
	}
	return nil
}

// findOwner returns the user of a data directory, or nil for root. The top of a volume may belong to root although the
// node's files do not.
func findOwner(dir string) *syscall.Stat_t {
	for _, path := range []string{filepath.Join(dir, LockFile), dir} {
		info, err := os.Stat(path)
		if err != nil {
			continue
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid != 0 {
			return stat
		}
		return nil
	}
	return nil
}

// chownTree gives the files of root to the owner. It follows no link out of the directory.
func (o *ownership) chownTree() error {
	root, err := os.OpenRoot(o.dir)
	if err != nil {
		return err
	}
	err = fs.WalkDir(root.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		skipped := slices.Contains(o.untouched, path)
		switch {
		case skipped && entry.IsDir():
			return fs.SkipDir
		case skipped, err != nil, path == ".":
			return err
		}
		info, err := root.Lstat(path)
		if err != nil {
			return err
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid == 0 {
			return root.Lchown(path, o.user, o.group)
		}
		return nil
	})
	return errors.Join(err, root.Close())
}
