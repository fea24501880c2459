package datadir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
)

const (
	// LockFile is the file in the data directory on which its user holds an flock. It contains the last user's process
	// ID.
	LockFile = "LOCK"
	// claimWait is how long a start waits for a previous process to release the data directory and the addresses.
	claimWait = 5 * time.Second
	// claimRetry is the pause between two attempts.
	claimRetry = 50 * time.Millisecond
)

// ErrInUse means that another process uses the data directory. The error's text names that process if it is known.
var ErrInUse = errors.New("in use")

// Lock is the exclusive use of a data directory. The operating system releases it when the process exits.
type Lock struct {
	file      *os.File
	ownership *ownership // see LockOffline
}

// TryLock locks an existing data directory. It returns ErrInUse at once if another process holds the lock.
func TryLock(dir string) (*Lock, error) {
	file, err := os.OpenFile(filepath.Join(dir, LockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = fmt.Errorf("%w by %s", ErrInUse, describeHolder(file))
	}
	if err == nil {
		err = errors.Join(file.Truncate(0), writePID(file))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Lock{file: file}, nil
}

func writePID(file *os.File) error {
	_, err := file.WriteAt(strconv.AppendInt(nil, int64(os.Getpid()), 10), 0)
	return err
}

// describeHolder names the process whose ID is in the lock file.
func describeHolder(file *os.File) string {
	b, err := io.ReadAll(io.LimitReader(file, 20))
	if _, perr := strconv.Atoi(strings.TrimSpace(string(b))); err != nil || perr != nil {
		return "another process"
	}
	return "process " + strings.TrimSpace(string(b))
}

// Release unlocks the directory. The file stays, because removing it would let two processes hold the lock.
func (l *Lock) Release() error {
	if l == nil {
		return nil
	}
	ownerErr := l.ownership.restoreOwner()
	// Closing alone leaves the directory locked while a child process, between its fork and its exec, has the file open.
	unlockErr := unix.Flock(int(l.file.Fd()), unix.LOCK_UN)
	return errors.Join(ownerErr, unlockErr, l.file.Close())
}

// Claim takes the lock of the data directory and waits until every address can be listened on. Both may still be
// held by a predecessor that was just killed, so it tries for claimWait. It creates nothing if an address is in use.
func Claim(ctx context.Context, c *config.Settings) (lock *Lock, err error) {
	ctx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	// The lock comes first if it exists, because its error names the process that also holds the addresses.
	if _, err := os.Stat(filepath.Join(c.DataDir, LockFile)); err == nil {
		lock, err = awaitLock(ctx, c.DataDir)
		if err != nil {
			return nil, err
		}
	}
	if err := c.AwaitListeners(ctx); err != nil {
		return nil, errors.Join(err, lock.Release())
	}
	if lock != nil {
		return lock, nil
	}
	if err := Make(c.DataDir); err != nil {
		return nil, config.NewError("--data-dir", err.Error(), "give a directory that this user can create and write")
	}
	return awaitLock(ctx, c.DataDir)
}

func awaitLock(ctx context.Context, dir string) (lock *Lock, err error) {
	task.Every(ctx, claimRetry, func() bool {
		lock, err = TryLock(dir)
		return errors.Is(err, ErrInUse)
	})
	switch {
	case errors.Is(err, ErrInUse):
		return nil, config.NewError(
			"--data-dir", dir+" is "+err.Error(),
			"stop it, or give another directory",
		)
	case err != nil:
		return nil, config.NewError("--data-dir", err.Error(), "give a directory that this user can write")
	}
	return lock, nil
}
