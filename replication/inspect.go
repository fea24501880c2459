package replication

import (
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// This file reads the metadata group's rows straight from a data directory, without a Host or Raft.

// ReadCluster returns the row of the cluster with the given id from a data directory, or a zero row if it cannot be
// read. It writes nothing and takes no lock, so a node may be running on the directory. Feature may be out of date.
func ReadCluster(fsys storage.FS, dir, id string) ClusterRow {
	var found ClusterRow
	take := func(value []byte) {
		if row, err := decodeRow[ClusterRow](record.MetaRow{Key: ClusterKey, Value: value}); err == nil && row.ID == id {
			found = row
		}
	}
	dir = fsys.PathJoin(dir, groupsDir, strconv.Itoa(Metadata))
	if s, err := openUnlocked(fsys, dir); err == nil {
		if row, err := s.Meta(ClusterKey); err == nil {
			take(row.Value)
		}
		_ = s.Close() // read only
	}
	if found.ID != "" {
		return found
	}
	// The state has not been flushed since the bootstrap. An entry with the id that the node has stored is committed.
	scanMetaLog(fsys, dir, func(w record.MetaWrite) {
		if w.Key == ClusterKey && found.ID == "" {
			take(w.Value)
		}
	})
	return found
}

// StoredLevel returns the last feature level in the state or the log of a data directory, or 0. It may be uncommitted.
func StoredLevel(fsys storage.FS, dir string) int {
	value := storedRows(fsys, dir, ClusterKey)[ClusterKey]
	row, _ := decodeRow[ClusterRow](record.MetaRow{Key: ClusterKey, Value: value}) // zero if it is missing
	return row.Feature
}

// StoredNodes returns, by node ID, the last registry rows in the state and the log of a data directory. They need no leader,
// but may be uncommitted or incomplete, so they are only hints. It changes nothing.
func StoredNodes(fsys storage.FS, dir string) map[string]NodeRow {
	nodes := make(map[string]NodeRow)
	for key, value := range storedRows(fsys, dir, NodePrefix) {
		if row, err := decodeRow[NodeRow](record.MetaRow{Key: key, Value: value}); err == nil && key == NodeKey(row.ID) {
			nodes[row.ID] = row
		}
	}
	return nodes
}

// ListedGroups returns the groups whose replicas the NODE file of a data directory requires, as far as it says so.
func ListedGroups(fsys storage.FS, dir string) []uint32 {
	id, ok, err := readIdentity(fsys, dir)
	if err != nil || !ok || !id.sparse() {
		return nil
	}
	return append([]uint32{Metadata}, id.Held...)
}

// storedRows returns the rows of group 0 with a prefix, as the state and the log of a data directory have them. Writes in
// the log may be uncommitted, or have failed their conditions.
func storedRows(fsys storage.FS, dir, prefix string) map[string][]byte {
	rows := make(map[string][]byte)
	dir = fsys.PathJoin(dir, groupsDir, strconv.Itoa(Metadata))
	if s, err := openUnlocked(fsys, dir); err == nil {
		_ = s.ScanMeta(prefix, func(row record.MetaRow) bool { // the caller finds corruption when it opens the replica
			rows[row.Key] = row.Value
			return true
		})
		_ = s.Close() // read only
	}
	scanMetaLog(fsys, dir, func(w record.MetaWrite) {
		if w.Value == nil {
			delete(rows, w.Key)
		} else if strings.HasPrefix(w.Key, prefix) {
			rows[w.Key] = slices.Clone(w.Value)
		}
	})
	return rows
}

// placedGroups returns the groups that storedRows has a placement row for, ascending. New groups hold no streams and
// are left out.
func placedGroups(fsys storage.FS, dir string) []uint32 {
	var groups []uint32
	for key, value := range storedRows(fsys, dir, PlacementPrefix) {
		row, err := decodeRow[placement.Row](record.MetaRow{Key: key, Value: value})
		if err == nil && row.State != placement.New {
			groups = append(groups, row.Group)
		}
	}
	slices.Sort(groups)
	return groups
}

// openUnlocked opens the state in a group's directory for reading.
func openUnlocked(fsys storage.FS, groupDir string) (*storage.Store, error) {
	ignore := func(error) {} // the read that finds corruption also returns it
	return storage.Open(storage.Config{
		FS: unlockedFS{fsys}, Dir: fsys.PathJoin(groupDir, stateDir), ReadOnly: true, Damaged: ignore, Fatal: ignore,
	})
}

// scanMetaLog calls f for each write in the readable part of the metadata group's log.
func scanMetaLog(fsys storage.FS, groupDir string, f func(record.MetaWrite)) {
	_, _, _ = seglog.Salvage(fsys, fsys.PathJoin(groupDir, logDir), func(e *seglog.Entry, _ int) error {
		if raft.LogType(e.Type) != raft.LogCommand {
			return nil
		}
		batch, _ := command.ParseMetaBatch(e.Data) // other entries have no writes
		for _, w := range batch.Writes {
			f(w)
		}
		return nil
	})
}

// unlockedFS keeps Pebble from creating and locking its LOCK file, which it does even to read.
type unlockedFS struct{ storage.FS }

// Lock implements storage.FS.
func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
