package cluster

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/replication"
)

// Kinds of the calls of backups and recoveries.
const (
	// CallCheckpoint takes, reads and removes a checkpoint of a replica; see package backup.
	CallCheckpoint = replication.FirstFreeKind + 160
	// CallReplica asks a node for the state of its replica of a group; see package recovery.
	CallReplica = replication.FirstFreeKind + 161
	// CallRecover makes a node's replica the only voter of its group. The reply is a recovery.Recovered.
	CallRecover = replication.FirstFreeKind + 162
	// CallArchive asks a holder for a page of a group's log or, without a payload, the leader for its position.
	CallArchive = replication.FirstFreeKind + 163
	// CallKeptCuts asks the leader of group 0 for the cuts that it keeps for archivers.
	CallKeptCuts = replication.FirstFreeKind + 164
)

// PartsKey holds a PartsRow in a cluster that was restored in parts. It stays after the cluster has opened.
const PartsKey = "parts"

// PartsRow says which nodes have brought the parts of a backup.
type PartsRow struct {
	// Backup identifies the archive.
	Backup string `json:"backup"`
	// Nodes has "nodeID/incarnation" for each part, or "" while it is missing. Part 1 has only the node ID.
	Nodes []string `json:"nodes"`
}

// RestoreObstacle returns why a restored cluster must not open yet, or "".
func (v *View) RestoreObstacle() string {
	parts, _, err := replication.Row[PartsRow](v.Host.Meta(), PartsKey)
	if err != nil {
		return err.Error()
	}
	var missing []string
	for i, node := range parts.Nodes {
		if node == "" {
			missing = append(missing, strconv.Itoa(i+1)+"/"+strconv.Itoa(len(parts.Nodes)))
		}
	}
	if len(missing) > 0 {
		return "the restored cluster lacks part " + strings.Join(missing, ", ") +
			" of the backup; restore each missing part on a node of its own, and start that node"
	}
	layout, voters := v.Layout(), max(v.cfg.ExpectedVoters(), v.cfg.InitialVoters(max(1, len(parts.Nodes))))
	for group := uint32(0); group <= max(v.ClusterRow().LastGroup, uint32(v.cfg.Groups)); group++ {
		if group != replication.Metadata && layout.Placed && v.cfg.Copies != 0 {
			voters = min(voters, v.cfg.Copies)
		}
		remedy := "the other nodes must start with empty data directories and copy the data"
		if len(parts.Nodes) > 0 {
			remedy = "the nodes are copying the data"
		}
		if have := v.Voters(group); have < voters || !layout.Has(group) {
			return fmt.Sprintf("group %d of the restored cluster has %d of %d voters; %s", group, have, voters, remedy)
		}
	}
	return ""
}
