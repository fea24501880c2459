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

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// removedTick is how often a node without a leader asks whether it was removed.
const removedTick = time.Second

// Replies to CallMember.
const (
	isIn      = "in"
	isOut     = "out"
	isRemoved = "removed" // marked for removal, and out of the metadata group
)

// onMember serves CallMember. The reply is isIn, isOut or isRemoved.
func (m *Member) onMember(_ context.Context, _ string, _ uint32, payload []byte) ([]byte, error) {
	if !m.meta.Leading() {
		return nil, fmt.Errorf("%w: of group 0", record.ErrNotLeader)
	}
	id, _, _ := strings.Cut(string(payload), "/")
	row, ok := m.meta.Get(cluster.LeavePrefix + id)
	var in []uint32
	layout := m.view.Layout()
	for _, group := range layout.AllGroups() {
		row, _, err := replication.Row[replication.GroupRow](m.host.Meta(), replication.GroupKey(group))
		if err != nil {
			return nil, err
		}
		placed := layout.Placed && group != replication.Metadata // such a replica has an incarnation of its own
		if slices.ContainsFunc(row.Members, func(peer replication.Member) bool {
			sameNode := placed && peer.Node == id
			return peer.Server == string(payload) || sameNode
		}) {
			in = append(in, group)
		}
	}
	return []byte(membershipReply(ok && bytes.Equal(row.Value, payload), in)), nil
}

// membershipReply returns the reply for a replica that is in the given groups. A node that was unresponsive during its
// removal leaves the metadata group first. If it returned, it could lead another group forever without learning that it
// must transfer it, so it already counts as removed.
func membershipReply(leaves bool, in []uint32) string {
	switch {
	case leaves && !slices.Contains(in, replication.Metadata):
		return isRemoved
	case len(in) > 0:
		return isIn
	default:
		return isOut
	}
}

// askMembership sends CallMember to the other nodes until the metadata leader replies. It returns "" if none does.
func (m *Member) askMembership(ctx context.Context, server string) string {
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

// Leave permanently removes this node from the cluster. It transfers its leaderships, waits until it is in no group, leaves
// gossip, and closes Left. With a number of copies that takes as long as copying the data, so it continues after ctx ends.
func (m *Member) Leave(ctx context.Context) error {
	requested := m.leaving.Swap(true)
	err := m.RemoveNode(ctx, m.cfg.NodeID)
	limited := m.view.Layout().Limited()
	if err == nil && !limited {
		err = m.finishLeave(ctx)
	}
	if err != nil || !limited {
		m.leaving.Store(requested || err == nil)
		return err
	}
	select {
	case m.leaveRequested <- struct{}{}:
	default:
	}
	select {
	case <-m.left:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("node %s is still leaving, and exits when other nodes have its copies; "+
			"holdfast cluster status shows the progress, and this command can be repeated: %w", m.cfg.NodeID, ctx.Err())
	}
}

// Left is closed when Leave has removed the node from its cluster. The process should exit then.
func (m *Member) Left() <-chan struct{} { return m.left }

// leaveInBackground finishes a Leave that may outlast its request.
func (m *Member) leaveInBackground(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-m.leaveRequested:
	}
	if err := m.finishLeave(ctx); err != nil && ctx.Err() == nil {
		m.log.Warn("the node is out of every group, but could not announce that in gossip", zap.Error(err))
		m.closeLeft.Do(func() { close(m.left) })
	}
}

func (m *Member) finishLeave(ctx context.Context) error {
	m.node.TransferAll(ctx)
	self := m.host.Group(replication.Metadata).Server()
	out := false
	task.Every(ctx, cluster.MembershipTick, func() bool {
		leader := m.host.Group(replication.Metadata).Status().Leader
		if leader == "" || leader == m.cfg.NodeID {
			m.node.TransferAll(ctx)
		}
		// Once removed, this node gets no heartbeats and forgets the leader, so it asks every node.
		reply := m.askMembership(ctx, self)
		out = reply != "" && reply != isIn
		return !out
	})
	if !out {
		return fmt.Errorf("still a member: %w", ctx.Err())
	}
	if gossip := m.peers.Gossip(); gossip != nil {
		if err := gossip.Leave(ctx); err != nil {
			return err
		}
	}
	m.closeLeft.Do(func() { close(m.left) })
	return nil
}

// RemoveNode marks a node for removal, and returns when that is committed. The groups then change one step at a time.
func (m *Member) RemoveNode(ctx context.Context, id string) error {
	for {
		conds, writes, rejection := m.planRemoval(id)
		// Check the conditions even if the removal is rejected or already recorded, because the local rows may be stale.
		// After a conflict they are up to date.
		err := m.meta.Write(ctx, conds, writes)
		if !errors.Is(err, record.ErrConflict) {
			return cmp.Or(err, rejection)
		}
	}
}

// planRemoval returns the write that marks a node's current incarnation for removal, or the reason why it cannot leave.
// Either result is valid only if conds hold.
func (m *Member) planRemoval(id string) (conds []record.MetaCond, writes []record.MetaWrite, rejection error) {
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
	if server != "" {
		writes = append(writes, record.MetaWrite{Key: cluster.LeavePrefix + id, Value: []byte(server)})
	}
	if _, isAbsent := m.meta.Get(cluster.AbsentPrefix + id); isAbsent {
		writes = append(writes, record.MetaWrite{Key: cluster.AbsentPrefix + id})
	}
	if writes == nil {
		return conds, nil, fmt.Errorf("node %s: %w", id, record.ErrNotFound)
	}
	return conds, writes, nil
}

// failIfRemoved fails a node that was removed from its cluster, even if it was down at the time and returns with its old
// data. Its replicas are stale, and are out of their groups or about to be.
func (m *Member) failIfRemoved(ctx context.Context) {
	task.Every(ctx, removedTick, func() bool {
		g := m.host.Group(replication.Metadata)
		st := g.Status()
		replicating := st.Replicating && cluster.HasReplica(st, g.Server())
		if m.host.ClusterID() == "" || replicating || m.leaving.Load() {
			return true
		}
		if m.askMembership(ctx, g.Server()) != isRemoved || m.leaving.Load() {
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
