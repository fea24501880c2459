package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A restored cluster starts with one voter. Like a cluster that bootstraps, it serves only once it has the voters that
// --bootstrap-expect or --peers calls for, so that no message is acknowledged from one disk out of three.

// restoredKey is a row of group 0 from a restore until the cluster has those voters. It holds the source cluster's ID.
const restoredKey = "restored"

// restoring reports whether the cluster still waits for its voters after a restore.
func (n *Node) restoring() bool {
	_, ok := n.meta.Get(restoredKey)
	return ok
}

// fewestVoters is the number of voters of the group that has the fewest.
func (n *Node) fewestVoters() int {
	fewest := n.voters(replication.Metadata)
	for _, g := range n.host.Groups() {
		fewest = min(fewest, n.voters(g.ID()))
	}
	return fewest
}

// restoreReadiness says why a restored cluster does not serve yet.
func (n *Node) restoreReadiness() []string {
	switch {
	case !n.restoring():
		return nil
	case n.fewestVoters() >= n.cfg.ExpectedVoters():
		return []string{"the restored cluster is about to open"}
	}
	return []string{fmt.Sprintf("the restored cluster has %d of %d voters; the other nodes must start with empty data "+
		"directories and copy the data", n.fewestVoters(), n.cfg.ExpectedVoters())}
}

// finishRestore opens a restored cluster once it has its voters, if this node leads group 0.
func (n *Node) finishRestore(ctx context.Context) {
	row, restoring := n.meta.Get(restoredKey)
	if !restoring || !n.meta.Leading() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	err := n.admitPeers(ctx)
	if err == nil && n.fewestVoters() >= n.cfg.ExpectedVoters() {
		err = n.meta.Write(ctx, []record.MetaCond{{Key: row.Key, Version: row.Version}}, []record.MetaWrite{{Key: row.Key}})
		if err == nil {
			n.log.Info("the restored cluster is open", zap.ByteString("source", row.Value))
		}
	}
	if err != nil {
		n.log.Debug("cannot open the restored cluster yet", zap.Error(err))
	}
}

// admitPeers registers the nodes of --peers. Without gossip, only a registered node can announce its replicas.
func (n *Node) admitPeers(ctx context.Context) error {
	for id, addr := range n.cfg.FixedPeers {
		key := replication.NodeKey(id)
		if _, registered := n.meta.Get(key); registered || id == n.cfg.NodeID {
			continue
		}
		value, err := json.Marshal(replication.NodeRow{ID: id, Raft: addr})
		if err == nil {
			err = n.meta.Write(ctx, []record.MetaCond{{Key: key}}, []record.MetaWrite{{Key: key, Value: value}})
		}
		if err != nil && !errors.Is(err, record.ErrConflict) {
			return err
		}
	}
	return nil
}
