package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Check rejects a data directory that cannot be written, or whose contents contradict the settings.
func Check(c *config.Settings) error {
	if err := CheckWritable(c.DataDir); err != nil {
		remedy := "give a directory that this user can create and write"
		if errors.Is(err, unix.EROFS) {
			remedy += "; under systemd, add it to the unit's ReadWritePaths"
		}
		return config.NewError("--data-dir", err.Error(), remedy)
	}
	if err := CheckNotRestoring(c.DataDir); err != nil {
		return err
	}
	stored, err := c.StoredIdentity()
	switch {
	case errors.Is(err, record.ErrDamaged):
		c.Logger.Warn("the NODE file is corrupt; cannot compare the settings with the data directory", zap.Error(err))
	case errors.Is(err, record.ErrFormat):
		return config.NewError("--data-dir", err.Error(), "start the version that wrote it, or a newer one")
	case errors.Is(err, fs.ErrPermission):
		return config.NewError("--data-dir", err.Error(),
			"start the node as its usual user; if that is this one, give it the files with chown -R")
	case err != nil:
		return fmt.Errorf("data directory %s: %w", c.DataDir, err)
	case stored.Node != "" && stored.Node != c.NodeID && !replication.NeverJoined(c.FileSystem(), c.DataDir):
		return config.NewError(
			"--node-id", fmt.Sprintf("%s belongs to node %q, but this node is %q", c.DataDir, stored.Node, c.NodeID),
			"give --node-id "+stored.Node+", or an empty --data-dir for a new node",
		)
	case stored.Cluster != "":
		cluster := replication.ReadCluster(c.FileSystem(), c.DataDir, stored.Cluster)
		return cmp.Or(c.CheckLevel(cluster.Feature), c.CheckGroups(cluster.Groups))
	}
	return nil
}

// Adopt renames a data directory that an earlier start left under another ID without joining a cluster, as
// after a duplicate node ID. Check has rejected all other directories of another ID.
func Adopt(c *config.Settings) error {
	stored, _ := c.StoredIdentity() // replication.Open handles an unreadable one
	if stored.Node == "" || stored.Node == c.NodeID {
		return nil
	}
	if err := replication.Rename(c.FileSystem(), c.DataDir, c.NodeID); err != nil {
		return fmt.Errorf("data directory %s: %w", c.DataDir, err)
	}
	c.Logger.Info("the node ID has changed; the node had not joined a cluster", zap.String("previous", stored.Node))
	return nil
}

// CheckWritable returns an error unless dir is a writable directory or can be created. It writes nothing.
func CheckWritable(dir string) error {
	existing := ExistingAncestor(dir)
	info, err := os.Stat(existing)
	switch {
	case err != nil:
		return err
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory", existing)
	}
	if err := unix.Access(existing, unix.W_OK|unix.X_OK); err != nil {
		return fmt.Errorf("cannot write to %s: %w", existing, err)
	}
	return nil
}

// ExistingAncestor returns path if it exists, else its nearest parent that does.
func ExistingAncestor(path string) string {
	for {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) || filepath.Dir(path) == path {
			return path
		}
		path = filepath.Dir(path)
	}
}

// RestoreMarker is in a data directory from before a restore writes anything until all of it is durable.
const RestoreMarker = "RESTORING"

// CheckNotRestoring rejects a data directory that holds part of a backup.
func CheckNotRestoring(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, RestoreMarker)); err != nil {
		return nil //nolint:nilerr // other checks report an unreadable directory
	}
	return config.NewError(
		"--data-dir", "a restore into "+dir+" is running or was interrupted",
		"wait for it, or empty the directory and restore again",
	)
}

// Sync makes the entries of a directory durable.
func Sync(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Make creates dir and its parents, and syncs their entries so that they survive a power failure.
func Make(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(filepath.Clean(dir))
	if err := Make(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o750); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return Sync(parent)
}
