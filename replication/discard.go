package replication

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/storage"
)

// deletedSuffix ends the name of a replica's directory while it is being deleted.
const deletedSuffix = ".deleted"

func (c *Config) groupDir(id uint32) string {
	return c.FS.PathJoin(c.Dir, groupsDir, strconv.FormatUint(uint64(id), 10))
}

// discardReplica renames the directory of a closed replica, so that no start opens a partly deleted one. purgeReplica
// must follow.
func (c *Config) discardReplica(id uint32) error {
	dir := c.groupDir(id)
	if err := c.FS.Rename(dir, dir+deletedSuffix); err != nil {
		return fmt.Errorf("rename %s: %w", dir, err)
	}
	return nil
}

// purgeReplica deletes a discarded replica. Corrupt and quarantined files are moved to a directory of their own
// instead, which it returns. It can be repeated after a crash at any point.
func (c *Config) purgeReplica(id uint32) (kept string, err error) {
	dir := c.groupDir(id) + deletedSuffix
	parent := c.FS.PathDir(dir)
	if err := storage.SyncDir(c.FS, parent); err != nil { // the new name must be durable before any file is removed
		return "", err
	}
	keep, err := removeHealthy(c.FS, dir)
	if err != nil {
		return "", err
	}
	if !keep {
		if err := c.FS.RemoveAll(dir); err != nil {
			return "", fmt.Errorf("remove %s: %w", dir, err)
		}
		return "", storage.SyncDir(c.FS, parent)
	}
	aside, err := unusedQuarantineDir(c.FS, c.Dir, time.Now())
	if err == nil {
		err = makeDirs(c.FS, aside)
	}
	if err != nil {
		return "", err
	}
	kept = c.FS.PathJoin(aside, fmt.Sprintf("group-%d", id))
	if err := c.FS.Rename(dir, kept); err != nil {
		return "", fmt.Errorf("quarantine %s: %w", dir, err)
	}
	return kept, errors.Join(storage.SyncDir(c.FS, aside), storage.SyncDir(c.FS, parent))
}

// removeHealthy removes a replica's files unless they are marked as corrupt. It reports whether dir still has corrupt or
// quarantined files.
func removeHealthy(fsys storage.FS, dir string) (keep bool, err error) {
	names, err := listDir(fsys, dir)
	if err != nil {
		return false, err
	}
	if slices.Contains(names, damageFile) {
		gone, err := replicaIsMissing(fsys, dir)
		return !gone, err
	}
	for _, name := range names {
		if strings.HasPrefix(name, quarantinePrefix) {
			keep = true
		} else if err := fsys.RemoveAll(fsys.PathJoin(dir, name)); err != nil {
			return false, fmt.Errorf("remove %s: %w", fsys.PathJoin(dir, name), err)
		}
	}
	if keep {
		return true, storage.SyncDir(fsys, dir)
	}
	return false, nil
}

// groupsOnDisk returns, in ascending order, the groups that have a directory whose name is their number and suffix.
func groupsOnDisk(fsys storage.FS, dir, suffix string) ([]uint32, error) {
	names, err := listDir(fsys, fsys.PathJoin(dir, groupsDir))
	var groups []uint32
	for _, name := range names {
		n, err := strconv.ParseUint(strings.TrimSuffix(name, suffix), 10, 32)
		if err == nil && strconv.FormatUint(n, 10)+suffix == name {
			groups = append(groups, uint32(n))
		}
	}
	slices.Sort(groups)
	return groups, err
}
