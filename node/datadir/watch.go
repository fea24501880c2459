package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
)

const (
	// watchInterval is the pause between two checks of a running node's files.
	watchInterval = time.Second
	// missingChecks is how many checks in a row must miss a replica's files. One may coincide with its repair or removal.
	missingChecks = 3
)

// Watch returns an error once a restart would not find the files that the node writes, or nil when ctx ends. No write
// reveals that, because an open file still accepts writes and syncs after it is deleted or its volume is detached.
func Watch(ctx context.Context, c *config.Settings, lock *Lock, host *replication.Host) error {
	var cause error
	var missing string
	checks := 0
	// A relative path would follow the working directory into a detached volume.
	path, err := filepath.Abs(lock.file.Name())
	if err != nil || lock.checkAt(path) != nil { // this user may be unable to search the parents
		path = lock.file.Name()
	}
	task.Every(ctx, watchInterval, func() bool {
		cause = lock.checkAt(path)
		if dir := findMissingReplica(c, host); dir != missing {
			missing, checks = dir, 0
		}
		checks++
		if cause == nil && missing != "" && checks >= missingChecks {
			cause = fmt.Errorf("%s is missing or empty", missing)
		}
		return cause == nil
	})
	if cause == nil {
		return nil
	}
	return fmt.Errorf("the data directory %s was deleted, unmounted or replaced (%w), so a restart would lose new "+
		"messages; bring it back and start the node, or let the node join its cluster with an empty directory",
		c.DataDir, cause)
}

// checkAt returns an error unless a path still leads to the locked file.
func (l *Lock) checkAt(path string) error {
	held, heldErr := l.file.Stat()
	found, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.ENOTDIR):
		return err
	case err == nil && heldErr == nil && !os.SameFile(held, found):
		return fmt.Errorf("%s is another file now", path)
	}
	return nil // a disk that fails also fails the writes
}

// findMissingReplica returns a directory of a running replica that has no files, or "".
func findMissingReplica(c *config.Settings, host *replication.Host) string {
	for _, g := range host.Groups() {
		if st := g.Status(); st.Damage != nil || st.Role == replication.RoleStopped || st.FirstLog == 0 {
			continue
		}
		for _, part := range []string{"log", "state"} {
			dir := filepath.Join(c.DataDir, "groups", fmt.Sprint(g.ID()), part)
			names, err := c.FileSystem().List(dir)
			if errors.Is(err, fs.ErrNotExist) || (err == nil && len(names) == 0) {
				return dir
			}
		}
	}
	return ""
}
