package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/datadir"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
)

// CheckRestore returns a *config.Error unless Restore accepts this directory and node ID. It writes nothing.
func CheckRestore(dir, nodeID string) error {
	if !config.ValidNodeID(nodeID) {
		return config.NewError(
			"--node-id", fmt.Sprintf("%q is not a valid node ID", nodeID),
			fmt.Sprintf("use up to %d letters, digits, '-' and '.', beginning with a letter or digit", config.MaxNodeID),
		)
	}
	if err := datadir.CheckWritable(dir); err != nil {
		return config.NewError("--data-dir", err.Error(), "give a directory that this user can create and write")
	}
	if err := datadir.CheckNotRestoring(dir); err != nil {
		return err
	}
	names, err := dataFiles(dir)
	if err == nil && len(names) > 0 {
		return config.NewError("--data-dir", dir+" is not empty", "restore into a new or empty directory")
	}
	return err
}

// dataFiles lists a directory, without the entry that a new file system has.
func dataFiles(dir string) ([]string, error) {
	names, err := storage.DefaultFS().List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "lost+found" }), err
}

// Check reads a whole backup, and returns an error unless it is intact and this release can restore it.
func Check(backup io.Reader) error {
	r, err := openBackup(backup)
	if err != nil {
		return err
	}
	return r.ReadAll(func(_, _ []byte) error { return nil })
}

func openBackup(backup io.Reader) (*archive.Reader, error) {
	r, err := archive.NewReader(backup)
	if err != nil {
		return nil, err
	}
	switch m := &r.Manifest; {
	case m.FeatureLevel > replication.FeatureLevel:
		return nil, fmt.Errorf("%w, %s: it has feature level %d, and this release supports %d",
			archive.ErrNewer, m.Version, m.FeatureLevel, replication.FeatureLevel)
	case m.RowFormat > storage.FormatVersion:
		return nil, fmt.Errorf("%w, %s: its rows have format %d, and this release reads %d",
			archive.ErrNewer, m.Version, m.RowFormat, storage.FormatVersion)
	}
	return r, nil
}

// RestoreOptions are the choices of a restore. The zero value restores the whole backup.
type RestoreOptions struct {
	// Part is the share of this node.
	Part Part
	// KeepSequences makes streams continue at the backup's sequences, and so reuse those that were assigned after it.
	KeepSequences bool
}

// Restore builds the data directory of a node of a new cluster from a part of a backup. It returns the cluster's ID, or ""
// for a part after the first. If it fails, it removes what it has written.
func Restore(ctx context.Context, backup io.Reader, dir, nodeID string, opts RestoreOptions) (clusterID string, err error) {
	if err := cmp.Or(opts.Part.Check(), CheckRestore(dir, nodeID)); err != nil {
		return "", err
	}
	r, err := openBackup(backup)
	if err != nil {
		return "", err
	}
	dir = filepath.Clean(dir)
	existing := datadir.ExistingAncestor(dir)
	if err := datadir.Make(dir); err != nil {
		return "", err
	}
	lock, err := datadir.LockOffline(dir)
	if err != nil {
		return "", fmt.Errorf("%s: %w", dir, err)
	}
	defer func() { err = errors.Join(err, lock.Release()) }()
	if names, err := dataFiles(dir); err != nil || len(names) != 1 {
		return "", errors.Join(fmt.Errorf("another process has written to %s", dir), err)
	}
	clusterID, err = seedDataDir(ctx, r, dir, nodeID, opts)
	if err == nil {
		return clusterID, nil
	}
	err = errors.Join(err, emptyDataDir(dir))
	for ; dir != existing; dir = filepath.Dir(dir) {
		err = errors.Join(err, os.Remove(dir))
	}
	return "", err
}

func seedDataDir(
	ctx context.Context, r *archive.Reader, dir, nodeID string, opts RestoreOptions,
) (clusterID string, err error) {
	marker, part := filepath.Join(dir, datadir.RestoreMarker), opts.Part
	if err := errors.Join(os.WriteFile(marker, nil, 0o600), datadir.Sync(dir)); err != nil {
		return "", err
	}
	m := &r.Manifest
	cfg := replication.Config{NodeID: nodeID, Dir: dir}
	groups := seedGroups(r, nodeID, opts)
	if m.MinGroups == 0 && part.Of <= 1 {
		clusterID, err = replication.Seed(ctx, cfg, m.FeatureLevel, groups)
	} else {
		row := replication.ClusterRow{Feature: m.FeatureLevel, Groups: m.GroupsSetting(), Copies: m.Copies}
		clusterID, err = replication.SeedPlaced(ctx, cfg, row, groups, part.Has)
	}
	if err == nil && !part.Has(replication.Metadata) {
		err = writePendingPart(dir, part, m)
	}
	if err != nil {
		return "", err
	}
	return clusterID, errors.Join(os.Remove(marker), datadir.Sync(dir))
}

// seedGroups returns the groups of an archive. Group 0 also gets the rows that keep the new cluster closed.
func seedGroups(r *archive.Reader, nodeID string, opts RestoreOptions) []replication.SeedGroup {
	groups := make([]replication.SeedGroup, len(r.Manifest.Groups))
	part := opts.Part
	rewrite := markLostSequences(&r.Manifest, opts)
	rows := func(put func(key, value []byte) error) error {
		return r.ReadGroup(storage.RewriteDescriptions(put, rewrite))
	}
	for i, at := range r.Manifest.Groups {
		groups[i] = replication.SeedGroup{Index: at.Index, Term: at.Term, Time: at.Time, Rows: rows}
	}
	groups[replication.Metadata].Rows = func(put func(key, value []byte) error) error {
		err := errors.Join(r.ReadGroup(put), put([]byte(cluster.RestoredKey), []byte(r.Manifest.Cluster)),
			put([]byte(cluster.AncestorPrefix+r.Manifest.Cluster),
				[]byte(r.Manifest.Created.Format(time.RFC3339)+expiringSuffix)))
		if err != nil || part.Of <= 1 {
			return err
		}
		parts := cluster.PartsRow{Backup: backupID(&r.Manifest), Nodes: make([]string, part.Of)}
		parts.Nodes[0] = nodeID
		value, err := json.Marshal(parts)
		return errors.Join(err, put([]byte(cluster.PartsKey), value))
	}
	return groups
}

// emptyDataDir removes what a failed restore has written, the marker last.
func emptyDataDir(dir string) error {
	names, err := dataFiles(dir)
	for _, name := range names {
		if name != datadir.RestoreMarker {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
		}
	}
	if err := errors.Join(err, datadir.Sync(dir)); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(dir, datadir.RestoreMarker))
}
