package replication

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// NeverJoined reports whether dir is the data directory of a node that has taken no part in any cluster or bootstrap: it
// has no cluster ID, and no group has seen a term or an entry. It is false if that cannot be verified. It changes nothing.
func NeverJoined(fsys storage.FS, dir string) bool {
	id, ok, err := readIdentity(fsys, dir)
	if err != nil || !ok || id.Cluster != "" || id.Lost {
		return false
	}
	groups, err := listDir(fsys, fsys.PathJoin(dir, groupsDir))
	for _, group := range groups {
		log, err := seglog.Check(fsys, fsys.PathJoin(dir, groupsDir, group, logDir))
		if err != nil || log.Term != 0 || log.LastIndex != 0 {
			return false
		}
	}
	return err == nil
}

// Rename gives a data directory for which NeverJoined is true to another node ID. The caller locks the directory.
func Rename(fsys storage.FS, dir, nodeID string) error {
	id, _, err := readIdentity(fsys, dir)
	switch {
	case err != nil:
		return err
	case nodeID == "":
		return fmt.Errorf("%w: NodeID is empty", errConfig)
	case !NeverJoined(fsys, dir):
		return otherNode(dir, id.Node, nodeID)
	}
	id.Node = nodeID
	return id.write()
}
