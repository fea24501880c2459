package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

const (
	folderPrefix = "holdfast-dev-"
	// markerFile is created once the folder is locked. A folder without it is still being set up, or is not ours.
	markerFile = ".holdfast-dev"
)

// A Folder is a temporary directory that does not outlive its process. If the process is killed, a shell removes the
// directory. If that shell is killed too, or the system has none, the next NewFolder does.
type Folder struct {
	// Path is absolute.
	Path string

	lock        *os.File
	cleaner     *exec.Cmd // nil if it could not start
	cleanerPipe io.Closer
}

// NewFolder creates a folder in the system's temporary directory, and removes the abandoned ones there.
func NewFolder(ctx context.Context) (*Folder, error) {
	parent, err := filepath.Abs(os.TempDir())
	if err != nil {
		return nil, err
	}
	removeAbandoned(parent)
	path, err := os.MkdirTemp(parent, folderPrefix)
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary directory: %w; set TMPDIR to a writable one", err)
	}
	f := &Folder{Path: path}
	f.startCleaner(ctx)
	f.lock = tryLock(path)
	if f.lock == nil { // the file system has no locks, so others could not detect that the folder is in use
		return f, nil
	}
	if err := os.WriteFile(filepath.Join(path, markerFile), nil, 0o600); err != nil {
		return nil, errors.Join(err, f.Remove())
	}
	return f, nil
}

// Remove deletes the folder, and waits for the shell to exit.
func (f *Folder) Remove() error {
	err := os.RemoveAll(f.Path)
	if f.cleaner != nil {
		_ = f.cleanerPipe.Close()
		_ = f.cleaner.Wait() // it has nothing left to do
	}
	if f.lock != nil {
		_ = f.lock.Close()
	}
	return err
}

// startCleaner starts a shell that removes the folder when its input ends, which it does at the latest when this process
// dies. The shell has its own session, so it survives a signal to the process group.
func (f *Folder) startCleaner(ctx context.Context) {
	const script = `read -r line; command -p rm -rf -- "$1"`
	//nolint:gosec // the path is an argument, not part of the script
	cleaner := exec.CommandContext(context.WithoutCancel(ctx), "/bin/sh", "-c", script, "holdfast-dev-cleaner", f.Path)
	cleaner.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	pipe, err := cleaner.StdinPipe()
	if err != nil {
		return
	}
	err = cleaner.Start()
	if err == nil {
		f.cleaner, f.cleanerPipe = cleaner, pipe
	}
}

// removeAbandoned removes the marked folders that no process has locked. It skips those that it may not read or remove.
func removeAbandoned(parent string) {
	entries, _ := os.ReadDir(parent)
	for _, entry := range entries {
		if !entry.IsDir() || !strings.HasPrefix(entry.Name(), folderPrefix) {
			continue
		}
		path := filepath.Join(parent, entry.Name())
		if _, err := os.Lstat(filepath.Join(path, markerFile)); err != nil {
			continue
		}
		if lock := tryLock(path); lock != nil {
			_ = os.RemoveAll(path)
			_ = lock.Close()
		}
	}
}

// tryLock locks a directory until the result is closed or the process exits. It returns nil if it cannot.
func tryLock(path string) *os.File {
	dir, err := os.Open(path)
	if err != nil {
		return nil
	}
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = dir.Close()
		return nil
	}
	return dir
}
