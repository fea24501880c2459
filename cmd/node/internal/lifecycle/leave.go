package lifecycle

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// removedTick is how often a node without a leader asks whether it was removed.
const removedTick = time.Second

// Answers to CallMember.
const (
	isIn      = "in"
	isOut     = "out"
	isRemoved = "removed" // out of the metadata group, and an operator, or the node itself, wanted that; see standing
)

// onMember answers CallMember: isIn, isOut or isRemoved.
func (m *Member) onMember(_ context.Context, _ string, _ uint32, payload []byte) ([]byte, error) {
	if !m.meta.Leading() {
		return nil, fmt.Errorf("%w: of group 0", record.ErrNotLeader)
	}
	id, _, _ := strings.Cut(string(payload), "/")
	row, ok := m.meta.Get(cluster.LeavePrefix + id)
	var in []uint32
	for _, g := range m.host.Groups() {
		row, _, err := replication.Row[replication.GroupRow](m.host.Meta(), replication.GroupKey(g.ID()))
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(row.Members, func(peer replication.Member) bool { return peer.Server == string(payload) }) {
			in = append(in, g.ID())
		}
	}
	return []byte(standing(ok && bytes.Equal(row.Value, payload), in)), nil
}

// standing is the answer for a replica in some groups. One that was silent when it was removed is out of the metadata
// group before the others. It could come back and lead one of them for ever, for it does not read any more that it
// is to give that away: it is told to end.
func standing(leaves bool, in []uint32) string {
	switch {
	case leaves && !slices.Contains(in, replication.Metadata):
		return isRemoved
	case len(in) > 0:
		return isIn
	default:
		return isOut
	}
}

// askStanding sends CallMember to the other nodes until the leader of group 0 replies. It returns "" if none does.
func (m *Member) askStanding(ctx context.Context, server string) string {
	for _, id := range m.peers.Live() {
		if id == m.cfg.NodeID {
			continue
		}
		b, err := m.view.Ask(ctx, id, cluster.CallMember, []byte(server))
		if err == nil {
			return string(b)
		}
	}
	return ""
}

// Leave takes this node out of the cluster for good: leadership handed over, out of
// every group, then goodbye in gossip. The process should stop after it.
func (m *Member) Leave(ctx context.Context) (err error) {
	m.parting.Store(true)
	defer func() {
		if err != nil {
			m.parting.Store(false)
		}
	}()
	if err := m.RemoveNode(ctx, m.cfg.NodeID); err != nil {
		return err
	}
	m.node.TransferAll(ctx)
	self := m.host.Group(replication.Metadata).Server()
	out := false
	task.Every(ctx, cluster.MembershipTick, func() bool {
		leader := m.host.Group(replication.Metadata).Status().Leader
		if leader == "" || leader == m.cfg.NodeID {
			m.node.TransferAll(ctx)
		}
		// Once removed, this node gets no heartbeats and forgets the leader, so it asks every node.
		reply := m.askStanding(ctx, self)
		out = reply != "" && reply != isIn
		return !out
	})
	if !out {
		return fmt.Errorf("still a member: %w", ctx.Err())
	}
	if m.peers.Gossip() == nil {
		return nil
	}
	return m.peers.Gossip().Leave(ctx)
}

// RemoveNode says that a node is to leave the cluster. It returns when that is
// decided; the groups change after it, one step at a time.
func (m *Member) RemoveNode(ctx context.Context, id string) error {
	for {
		conds, writes, refusal := m.departure(id)
		// Also if it is refused, or said already: this node's rows may be those of a while ago. They are as new as
		// what a conflict rests on when it is returned.
		err := m.meta.Write(ctx, conds, writes)
		if !errors.Is(err, record.ErrConflict) {
			return cmp.Or(err, refusal)
		}
	}
}

// departure is what says that the present incarnation of a node is to leave, as long as the rows are as this node
// has them, or why it can not.
func (m *Member) departure(id string) (conds []record.MetaCond, writes []record.MetaWrite, refusal error) {
	for _, key := range []string{cluster.MembershipKey, replication.NodeKey(id), cluster.LeavePrefix + id} {
		row, _ := m.meta.Get(key)
		conds = append(conds, record.MetaCond{Key: key, Version: row.Version})
	}
	desired, _ := m.view.Desired()
	stays := func(v string) bool {
		return v != id && !m.view.Leaving(v)
	}
	if slices.Contains(desired.Voters, id) && !slices.ContainsFunc(desired.Voters, stays) {
		return conds, nil, fmt.Errorf("node %s cannot leave: it is the only voter, or the last one that is not leaving", id)
	}
	server := m.view.Replica(id, replication.Metadata)
	if server == "" {
		return conds, nil, fmt.Errorf("node %s: %w", id, record.ErrNotFound)
	}
	return conds, []record.MetaWrite{{Key: cluster.LeavePrefix + id, Value: []byte(server)}}, nil
}

// refuseRemoved ends a node that was taken out of its cluster, also one that was not there then and comes back
// with its old data: its replica of the metadata group is in it no more, the others go or are gone, and what they
// hold is old.
func (m *Member) refuseRemoved(ctx context.Context) {
	task.Every(ctx, removedTick, func() bool {
		g := m.host.Group(replication.Metadata)
		st := g.Status()
		if m.host.ClusterID() == "" || st.Replicating && cluster.HasReplica(st, g.Server()) || m.parting.Load() {
			return true
		}
		if m.askStanding(ctx, g.Server()) != isRemoved || m.parting.Load() {
			return true
		}
		m.state.Fail(config.NewError(
			"--data-dir",
			fmt.Sprintf("%s belongs to node %s, which was removed from its cluster", m.cfg.DataDir, m.cfg.NodeID),
			"restart with an empty --data-dir to rejoin; the old directory is left unchanged",
		))
		return false
	})
}
