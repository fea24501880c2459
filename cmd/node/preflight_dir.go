package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// checkDataDir rejects a data directory that cannot be written, or whose contents contradict the settings.
func (n *Node) checkDataDir() error {
	c := &n.cfg
	if err := CheckWritable(c.DataDir); err != nil {
		return &ConfigError{"--data-dir", err.Error(), "give a directory that this user can create and write"}
	}
	if err := checkNotRestoring(c.DataDir); err != nil {
		return err
	}
	stored, err := c.storedIdentity()
	switch {
	case errors.Is(err, record.ErrDamaged):
		n.log.Warn("the NODE file is corrupt; cannot compare the settings with the data directory", zap.Error(err))
	case errors.Is(err, record.ErrFormat):
		return &ConfigError{"--data-dir", err.Error(), "start the version that wrote it, or a newer one"}
	case errors.Is(err, fs.ErrPermission):
		return &ConfigError{"--data-dir", err.Error(), "start the node as the user who owns the files"}
	case err != nil:
		return fmt.Errorf("data directory %s: %w", c.DataDir, err)
	case stored.Node != "" && stored.Node != c.NodeID && !replication.NeverJoined(c.fileSystem(), c.DataDir):
		return &ConfigError{
			"--node-id", fmt.Sprintf("%s belongs to node %q, but this node is %q", c.DataDir, stored.Node, c.NodeID),
			"give --node-id " + stored.Node + ", or an empty --data-dir for a new node",
		}
	case stored.Cluster != "":
		cluster := replication.ReadCluster(c.fileSystem(), c.DataDir, stored.Cluster)
		return cmp.Or(n.checkLevel(cluster.Feature), n.checkGroups(cluster.Groups))
	}
	return nil
}

// adoptDataDir renames a data directory that an earlier start left under another ID without joining a cluster, as
// after a duplicate node ID. checkDataDir has rejected all other directories of another ID.
func (n *Node) adoptDataDir(context.Context) error {
	c := &n.cfg
	stored, _ := c.storedIdentity() // startGroups handles an unreadable one
	if stored.Node == "" || stored.Node == c.NodeID {
		return nil
	}
	if err := replication.Rename(c.fileSystem(), c.DataDir, c.NodeID); err != nil {
		return fmt.Errorf("data directory %s: %w", c.DataDir, err)
	}
	n.log.Info("the node ID has changed; the node had not joined a cluster", zap.String("previous", stored.Node))
	return nil
}

// storedIdentity returns the identity in the data directory; it is empty for a new directory.
func (c *Config) storedIdentity() (replication.Identity, error) {
	identity, _, err := replication.ReadIdentity(c.fileSystem(), c.DataDir)
	return identity, err
}

func (c *Config) fileSystem() storage.FS { //nolint:ireturn // the configured one
	if c.FS == nil {
		return storage.DefaultFS()
	}
	return c.FS
}

// CheckWritable returns an error unless dir is a writable directory or can be created. It writes nothing.
func CheckWritable(dir string) error {
	existing := existingAncestor(dir)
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

// existingAncestor returns path if it exists, else its nearest parent that does.
func existingAncestor(path string) string {
	for {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) || filepath.Dir(path) == path {
			return path
		}
		path = filepath.Dir(path)
	}
}
