package controller

import (
	"context"
	"encoding/json"
	"errors"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// finishRestore opens a restored cluster once it has its voters, if this node leads group 0.
func (c *Controller) finishRestore(ctx context.Context) {
	row, restoring := c.meta.Get(cluster.RestoredKey)
	if !restoring || !c.meta.Leading() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	err := c.admitPeers(ctx)
	if err == nil && c.view.FewestVoters() >= c.cfg.ExpectedVoters() {
		err = c.meta.Write(ctx, []record.MetaCond{{Key: row.Key, Version: row.Version}}, []record.MetaWrite{{Key: row.Key}})
		if err == nil {
			c.log.Info("the restored cluster is open", zap.ByteString("source", row.Value))
		}
	}
	if err != nil {
		c.log.Debug("cannot open the restored cluster yet", zap.Error(err))
	}
}

// admitPeers registers the nodes of --peers. Without gossip, only a registered node can announce its replicas.
func (c *Controller) admitPeers(ctx context.Context) error {
	for id, addr := range c.cfg.FixedPeers {
		key := replication.NodeKey(id)
		if _, registered := c.meta.Get(key); registered || id == c.cfg.NodeID {
			continue
		}
		value, err := json.Marshal(replication.NodeRow{ID: id, Raft: addr})
		if err == nil {
			err = c.meta.Write(ctx, []record.MetaCond{{Key: key}}, []record.MetaWrite{{Key: key, Value: value}})
		}
		if err != nil && !errors.Is(err, record.ErrConflict) {
			return err
		}
	}
	return nil
}
