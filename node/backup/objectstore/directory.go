package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// partialPrefix begins the name of a file that is being written.
	partialPrefix = ".partial-"
	// abandonedAfter is the age at which a listing removes such a file.
	abandonedAfter = 24 * time.Hour
	// returnWithin is how long a folder that has vanished is expected back.
	returnWithin = time.Minute
)

// A directory is a Store with one file per object.
type directory struct {
	root string
	// seen has the top folders that have existed, each with the time when it was first missed, or zero. One that vanishes is
	// probably on a volume that is not mounted. Listings fail until returnWithin has passed, and Put does not create it
	// again until a listing has told the caller that it is gone.
	seen *sync.Map
}

func newDirectory(root string) directory { return directory{root: root, seen: new(sync.Map)} }

func (d directory) path(key string) string { return filepath.Join(d.root, filepath.FromSlash(key)) }

// noteFolder records whether the top folder of a key exists. If it has vanished, it returns since when, and an error.
func (d directory) noteFolder(key string) (folder string, since time.Time, vanished error) {
	folder, _, isNested := strings.Cut(key, "/")
	if !isNested {
		return "", since, nil
	}
	_, err := os.Stat(d.path(folder))
	if err == nil {
		d.seen.Store(folder, time.Time{})
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return folder, since, nil
	}
	d.seen.CompareAndSwap(folder, time.Time{}, time.Now())
	missed, _ := d.seen.Load(folder)
	if since, wasSeen := missed.(time.Time); wasSeen {
		return folder, since, fmt.Errorf("the folder %s has vanished; check that its volume is mounted", d.path(folder))
	}
	return folder, since, nil
}

// checkRoot never creates the directory, because it may be on a volume that is not mounted.
func (d directory) checkRoot() error {
	info, err := os.Stat(d.root)
	if err == nil && !info.IsDir() {
		err = fmt.Errorf("%s is not a directory", d.root)
	}
	if err != nil {
		return fmt.Errorf("%w: %w; create or mount the directory", ErrSetup, err)
	}
	return nil
}

// Put implements Store.
func (d directory) Put(_ context.Context, key string, data []byte) error {
	if _, _, vanished := d.noteFolder(key); vanished != nil {
		return vanished
	}
	err := d.makeFolder(path.Dir(key))
	if err == nil {
		_, _, _ = d.noteFolder(key) // it exists now
		err = writeDurably(d.path(key), data)
	}
	return explainFileError(err)
}

func (d directory) makeFolder(folder string) error {
	if folder == "." {
		return d.checkRoot()
	}
	if _, err := os.Stat(d.path(folder)); err == nil {
		return nil
	}
	if err := d.makeFolder(path.Dir(folder)); err != nil {
		return err
	}
	if err := os.Mkdir(d.path(folder), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncFolder(d.path(path.Dir(folder)))
}

func writeDurably(name string, data []byte) error {
	f, err := os.CreateTemp(filepath.Dir(name), partialPrefix)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncFolder(filepath.Dir(name))
}

func syncFolder(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Get implements Store.
func (d directory) Get(_ context.Context, key string) ([]byte, error) {
	data, err := os.ReadFile(d.path(key))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the object %s %w", key, ErrMissing)
	}
	return data, explainFileError(err)
}

// List implements Store.
func (d directory) List(ctx context.Context, prefix string) (objects []Object, err error) {
	if err := d.checkRoot(); err != nil {
		return nil, err
	}
	if folder, since, vanished := d.noteFolder(prefix); vanished != nil {
		if time.Since(since) < returnWithin {
			return nil, vanished
		}
		d.seen.Delete(folder)
	}
	var abandoned []string
	err = fs.WalkDir(os.DirFS(d.root), path.Dir(prefix), func(key string, entry fs.DirEntry, err error) error {
		if key == "lost+found" {
			return fs.SkipDir
		}
		var info fs.FileInfo
		if err == nil && !entry.IsDir() && strings.HasPrefix(key, prefix) {
			info, err = entry.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // it has just been renamed or pruned, or the folder is not there yet
		case err != nil || info == nil:
			return err
		case !strings.HasPrefix(entry.Name(), partialPrefix):
			objects = append(objects, Object{key, info.Size(), stampOf(info.Size(), info.ModTime())})
		case time.Since(info.ModTime()) > abandonedAfter:
			abandoned = append(abandoned, key)
		}
		return ctx.Err()
	})
	for _, key := range abandoned {
		_ = d.Delete(ctx, key) // a command that only reads may lack the permission
	}
	return objects, explainFileError(err)
}

// Delete implements Store.
func (d directory) Delete(_ context.Context, key string) error {
	if err := os.Remove(d.path(key)); !errors.Is(err, fs.ErrNotExist) {
		return explainFileError(err)
	}
	return nil
}

// DeleteVersions implements Store. A directory has no versions.
func (directory) DeleteVersions(context.Context, string, func(string) bool) error { return nil }

// Close implements Store.
func (directory) Close() {}

func explainFileError(err error) error {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return errFull
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: %w; give this user access to the directory", ErrSetup, err)
	}
	return err
}
