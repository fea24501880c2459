package loopdisk

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestMountRejectsAnExistingDirectory(t *testing.T) {
	t.Parallel()
	if _, err := Mount(t.Context(), t.TempDir()); !errors.Is(err, os.ErrExist) {
		t.Errorf("got %v, want an error that the directory exists", err)
	}
}

func TestWatchdogThawsAndUnmountsAFrozenDisk(t *testing.T) {
	t.Parallel()
	if os.Getenv("SOAK") == "" {
		t.Skip("mounts a file system; set SOAK=1")
	}
	if reason := Check(t.Context(), t.TempDir()); reason != nil {
		t.Skip(reason)
	}
	dir := filepath.Join(t.TempDir(), "disk")
	d, err := Mount(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(filepath.Join(dir, "file"))
	if err := errors.Join(err, control([]*Disk{d}, freezeRequest)); err != nil {
		t.Fatal(err, d.Close())
	}
	defer f.Close()
	if err := control([]*Disk{d}, freezeRequest); !errors.Is(err, syscall.EBUSY) {
		t.Errorf("a second freeze returned %v, want EBUSY", err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("blocks while frozen"); err != nil {
		t.Error(err)
	}
	if err := os.Remove(dir); err != nil {
		t.Errorf("the mount point is not empty and free: %v", err)
	}
}
