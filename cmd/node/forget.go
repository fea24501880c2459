package node

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// forget deletes the registry rows of nodes that are gone and in no group. It runs on the leader of group 0. A
// forgotten node that returns joins like a new one and keeps its data.
func (n *Node) forget(ctx context.Context, nodes []membership.Node) error {
	desired, _ := n.view.Desired()
	inUse := n.view.Configured()
	for _, server := range n.host.GivenUp() { // their addresses are needed to tell them; see tellGivenUp
		id, _, _ := strings.Cut(server, "/")
		inUse[id] = true
	}
	for _, node := range nodes {
		if inUse[node.ID] || !membership.Forgets(n.cfg.MembershipRules(), desired, node) {
			continue
		}
		if err := n.deregister(ctx, node.ID); err != nil && !errors.Is(err, record.ErrConflict) {
			return err
		}
	}
	return nil
}

// deregister deletes a node's row and its entry in the list of initial voters.
func (n *Node) deregister(ctx context.Context, id string) error {
	row, ok := n.meta.Get(replication.NodeKey(id))
	if !ok {
		return nil
	}
	conds := []record.MetaCond{{Key: row.Key, Version: row.Version}}
	writes := []record.MetaWrite{{Key: row.Key}}
	initial, at, err := replication.Row[[]string](n.host.Meta(), cluster.InitialVotersKey)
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
	if err := n.meta.Write(ctx, conds, writes); err != nil {
		return err
	}
	n.log.Info("forgot a node that is gone; it may join again", zap.String("node", id))
	return nil
}

// prune drops what this process remembers of nodes that the cluster has forgotten. A node without a leader drops
// nothing: it may need every address to find its way back.
func (n *Node) prune() {
	if n.state.Transition() != "" || !n.host.Group(replication.Metadata).Status().Replicating {
		n.peers.Retain(nil)
		return
	}
	known := n.view.Configured()
	for _, id := range n.peers.Live() {
		known[id] = true
	}
	n.meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
		known[strings.TrimPrefix(r.Key, replication.NodePrefix)] = true
		return true
	})
	n.peers.Retain(known)
	maps.DeleteFunc(n.balance.refuse, func(id string, _ time.Time) bool { return !known[id] })
	n.host.Transport().Retain(func(id string) bool { return known[id] })
}
