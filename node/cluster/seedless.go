package cluster

import (
	"encoding/json"
	"strings"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// AbsentPrefix and an ID are the key of the last replication.NodeRow of a seedless node that the cluster has forgotten.
	// The members keep dialling it, or it would bootstrap a second cluster if it returned without its data.
	AbsentPrefix = "absent/"
	// AbsentLevel is the feature level from which those rows are written.
	AbsentLevel = 17
	// AncestorPrefix and an ID are the key of a row for each cluster that this one descends from through restores.
	AncestorPrefix = "restored-from/"
)

// SeedlessNodes returns the rows of the seedless nodes by ID, whether they are registered or absent.
func (v *View) SeedlessNodes() map[string]replication.NodeRow {
	nodes := make(map[string]replication.NodeRow)
	for _, prefix := range []string{AbsentPrefix, replication.NodePrefix} {
		v.Meta.Scan(prefix, func(r record.MetaRow) bool {
			id := strings.TrimPrefix(r.Key, prefix)
			delete(nodes, id) // a node that has returned may have seeds now
			var row replication.NodeRow
			if json.Unmarshal(r.Value, &row) == nil && row.Seedless {
				nodes[id] = row
			}
			return true
		})
	}
	return nodes
}

// IsOriginal reports whether this node's cluster comes from a bootstrap, and not from a restore or a recovery.
func (v *View) IsOriginal() bool {
	restored := false
	v.Meta.Scan(AncestorPrefix, func(record.MetaRow) bool {
		restored = true
		return false
	})
	return !restored && len(v.Host.GivenUp()) == 0
}
