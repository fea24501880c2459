package controller

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// forgetGoneNodes deletes the registry rows of nodes that are gone and in no group. It runs on the metadata leader. A
// forgotten node that returns joins like a new one and keeps its data.
func (c *Controller) forgetGoneNodes(ctx context.Context, nodes []membership.Node) error {
	desired, _ := c.view.Desired()
	inUse := c.view.Configured()
	for _, server := range c.host.GivenUp() { // evicted nodes must still be notified at their addresses
		id, _, _ := strings.Cut(server, "/")
		inUse[id] = true
	}
	layout := c.view.Layout()
	for _, group := range layout.Groups {
		for _, id := range layout.Placement(group).Voters {
			inUse[id] = true
		}
	}
	for _, node := range nodes {
		if inUse[node.ID] || !membership.Forgets(c.cfg.MembershipRules(), desired, node) {
			continue
		}
		if err := c.deregisterNode(ctx, node.ID); err != nil && !errors.Is(err, record.ErrConflict) {
			return err
		}
	}
	return nil
}

// deregisterNode deletes a node's row and its entry in the list of initial voters. A seedless node stays on record as
// absent.
func (c *Controller) deregisterNode(ctx context.Context, id string) error {
	row, ok := c.meta.Get(replication.NodeKey(id))
	if !ok {
		return nil
	}
	conds := []record.MetaCond{{Key: row.Key, Version: row.Version}}
	writes := []record.MetaWrite{{Key: row.Key}}
	if c.view.Level() >= cluster.AbsentLevel {
		absent := record.MetaWrite{Key: cluster.AbsentPrefix + id} // without a value, it deletes an earlier row
		if c.view.SeedlessNodes()[id].Seedless && !c.view.Leaving(id) {
			absent.Value = row.Value
		}
		writes = append(writes, absent)
	}
	initial, at, err := replication.Row[[]string](c.host.Meta(), cluster.InitialVotersKey)
	if err != nil {
		return err
	}
	if i := slices.Index(initial, id); i >= 0 {
		value, err := json.Marshal(slices.Delete(initial, i, i+1))
		if err != nil {
			return err
		}
		conds = append(conds, record.MetaCond{Key: cluster.InitialVotersKey, Version: at.Version})
		writes = append(writes, record.MetaWrite{Key: cluster.InitialVotersKey, Value: value})
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	if err := c.meta.Write(ctx, conds, writes); err != nil {
		return err
	}
	c.log.Info("forgot a node that is gone; it may join again", zap.String("node", id))
	return nil
}

// pruneForgotten drops this process's state about nodes that the cluster has forgotten. A node without a leader drops
// nothing, because it may need every address to reconnect.
func (c *Controller) pruneForgotten() {
	if c.state.Transition() != "" || !c.host.Group(replication.Metadata).Status().Replicating {
		c.peers.Retain(nil)
		return
	}
	known := c.view.Configured()
	for _, id := range c.peers.Live() {
		known[id] = true
	}
	c.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
		known[strings.TrimPrefix(r.Key, replication.NodePrefix)] = true
		return true
	})
	for id := range c.view.SeedlessNodes() {
		known[id] = true
	}
	c.peers.Retain(known)
	maps.DeleteFunc(c.reasons, func(group uint32, _ string) bool { return c.host.Group(group) == nil })
	maps.DeleteFunc(c.balancer.excluded, func(id string, _ time.Time) bool { return !known[id] })
	c.host.Transport().Retain(func(id string) bool { return known[id] })
}
