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

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
)

const (
	// LockFile lies in the data directory; whoever uses the directory holds an flock on it. It contains the
	// process id of the last one that did.
	LockFile = "LOCK"
	// claimWait is how long a start waits for a predecessor to let go of the data directory and of addresses.
	claimWait = 5 * time.Second
	// claimRetry is the pause between two tries.
	claimRetry = 50 * time.Millisecond
)

// ErrInUse says that another process uses the data directory; the text names it, if it is known.
var ErrInUse = errors.New("in use")

// Lock is the right to use a data directory. The operating system takes it back when the process ends.
type Lock struct{ file *os.File }

// TryLock takes the lock of a data directory that exists, or says at once that another process has it
// (ErrInUse).
func TryLock(dir string) (*Lock, error) {
	file, err := os.OpenFile(filepath.Join(dir, LockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = fmt.Errorf("%w by %s", ErrInUse, holder(file))
	}
	if err == nil {
		err = errors.Join(file.Truncate(0), writePID(file))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Lock{file}, nil
}

func writePID(file *os.File) error {
	_, err := file.WriteAt(strconv.AppendInt(nil, int64(os.Getpid()), 10), 0)
	return err
}

// holder names the process that wrote its id into the file.
func holder(file *os.File) string {
	b, err := io.ReadAll(io.LimitReader(file, 20))
	if _, perr := strconv.Atoi(strings.TrimSpace(string(b))); err != nil || perr != nil {
		return "another process"
	}
	return "process " + strings.TrimSpace(string(b))
}

// Release gives the directory back. The file stays: to remove it would let two processes hold it.
func (l *Lock) Release() error {
	if l == nil {
		return nil
	}
	return l.file.Close()
}

// Claim takes the lock of the data directory and waits until every address can be listened on. Both may still be
// held by a predecessor that was just killed, so it tries for claimWait. It creates nothing if an address is in use.
func Claim(ctx context.Context, c *config.Settings) (lock *Lock, err error) {
	ctx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	// The lock comes first if it exists, because its error names the process that also holds the addresses.
	if _, err := os.Stat(filepath.Join(c.DataDir, LockFile)); err == nil {
		if lock, err = awaitLock(ctx, c.DataDir); err != nil {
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
