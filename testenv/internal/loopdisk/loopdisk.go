package loopdisk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// imageSize leaves a node's default limits on free space far away. The image is sparse.
	imageSize = 16 << 30

	// The ioctl requests FIFREEZE and FITHAW of linux/fs.h.
	freezeRequest = 0xC0045877
	thawRequest   = 0xC0045878

	// watchdogScript waits for the end of its input. The unmount is lazy because killed nodes may still be exiting.
	watchdogScript = `read -r _; mountpoint -q "$1" || exit 0; fsfreeze --unfreeze "$1" 2>/dev/null; umount --lazy "$1"`
)

// A Disk is an ext4 file system on a loop device.
type Disk struct {
	root     *os.File // the root directory of the file system; nil until it is verified
	watchdog *exec.Cmd
	lifeline io.Closer // the watchdog's input
}

// Check returns the reason why this process cannot mount disks, or nil if it can. It tries one in dir.
func Check(ctx context.Context, dir string) error {
	if os.Geteuid() != 0 {
		return errors.New("mounting and freezing a file system needs root")
	}
	dir = filepath.Join(dir, "probe-disk")
	d, err := Mount(ctx, dir)
	if err != nil {
		return err
	}
	return errors.Join(Freeze([]*Disk{d}, func() error { return nil }), d.Close(), os.Remove(dir))
}

// Mount creates the directory dir, which must not exist, and mounts an empty file system on it.
func Mount(ctx context.Context, dir string) (*Disk, error) {
	if err := errors.Join(os.MkdirAll(filepath.Dir(dir), 0o700), os.Mkdir(dir, 0o700)); err != nil {
		return nil, err
	}
	for _, tool := range []string{"mkfs.ext4", "fsfreeze", "mountpoint", "mount", "umount"} {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("install e2fsprogs and util-linux: %w", err)
		}
	}
	d := &Disk{watchdog: exec.Command("sh", "-c", watchdogScript, "sh", dir)} //nolint:noctx // must outlive this process
	d.watchdog.SysProcAttr = &syscall.SysProcAttr{Setsid: true}               // Ctrl-C must not reach it
	var err error
	d.lifeline, err = d.watchdog.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := d.watchdog.Start(); err != nil {
		return nil, err
	}
	if err := d.mount(context.WithoutCancel(ctx), dir); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Disk) mount(ctx context.Context, dir string) error {
	image, err := os.CreateTemp(filepath.Dir(dir), "disk-*.img")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(image.Name()) }() // the loop device keeps it open
	if err := errors.Join(image.Truncate(imageSize), image.Close()); err != nil {
		return err
	}
	for _, command := range [][]string{
		{"mkfs.ext4", "-q", "-F", "-E", "lazy_itable_init=1,lazy_journal_init=1", image.Name()},
		{"mount", "-o", "loop,noinit_itable", image.Name(), dir},
	} {
		if out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command[0], err, out)
		}
	}
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	var own, parent unix.Stat_t
	err = errors.Join(unix.Fstat(int(root.Fd()), &own), unix.Stat(filepath.Dir(dir), &parent))
	if err != nil || own.Dev == parent.Dev {
		return errors.Join(fmt.Errorf("%s is not a file system of its own", dir), err, root.Close())
	}
	d.root = root
	return os.Remove(filepath.Join(dir, "lost+found"))
}

// Close unmounts the disk and discards its contents.
func (d *Disk) Close() error {
	var errs []error
	if d.root != nil {
		errs = append(errs, d.root.Close())
	}
	errs = append(errs, d.lifeline.Close())
	if err := d.watchdog.Wait(); err != nil {
		errs = append(errs, fmt.Errorf("unmounting a loop disk: %w", err))
	}
	return errors.Join(errs...)
}

// Freeze blocks all writes to the disks while during runs.
func Freeze(disks []*Disk, during func() error) (err error) {
	defer func() { err = errors.Join(err, control(disks, thawRequest)) }()
	if err := control(disks, freezeRequest); err != nil {
		return err
	}
	return during()
}

// control sends a request to all disks at once, because a freeze first flushes its disk.
func control(disks []*Disk, request uint) error {
	errs := make([]error, len(disks))
	var wg sync.WaitGroup
	for i, d := range disks {
		wg.Go(func() {
			if err := unix.IoctlSetInt(int(d.root.Fd()), request, 0); err != nil {
				errs[i] = fmt.Errorf("freezing or thawing %s: %w", d.root.Name(), err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
