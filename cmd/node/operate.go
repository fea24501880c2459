package node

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
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// isMember answers CallMember: isIn, isOut or isRemoved.
func (n *Node) isMember(_ context.Context, _ string, _ uint32, payload []byte) ([]byte, error) {
	if !n.meta.Leading() {
		return nil, fmt.Errorf("%w: of group 0", record.ErrNotLeader)
	}
	id, _, _ := strings.Cut(string(payload), "/")
	row, ok := n.meta.Get(cluster.LeavePrefix + id)
	var in []uint32
	for _, g := range n.host.Groups() {
		row, _, err := replication.Row[replication.GroupRow](n.host.Meta(), replication.GroupKey(g.ID()))
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(row.Members, func(m replication.Member) bool { return m.Server == string(payload) }) {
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

// leave takes this node out of the cluster for good: leadership handed over, out of
// every group, then goodbye in gossip. The process should stop after it.
func (n *Node) leave(ctx context.Context) (err error) {
	n.parting.Store(true)
	defer func() {
		if err != nil {
			n.parting.Store(false)
		}
	}()
	if err := n.removeNode(ctx, n.cfg.NodeID); err != nil {
		return err
	}
	n.handOverAll(ctx)
	self := n.host.Group(replication.Metadata).Server()
	out := false
	task.Every(ctx, cluster.MembershipTick, func() bool {
		leader := n.host.Group(replication.Metadata).Status().Leader
		if leader == "" || leader == n.cfg.NodeID {
			n.handOverAll(ctx)
		}
		// Once removed, this node gets no heartbeats and forgets the leader, so it asks every node.
		reply := n.askStanding(ctx, self)
		out = reply != "" && reply != isIn
		return !out
	})
	if !out {
		return fmt.Errorf("still a member: %w", ctx.Err())
	}
	if n.gossip == nil {
		return nil
	}
	return n.gossip.Leave(ctx)
}

// removeNode says that a node is to leave the cluster. It returns when that is
// decided; the groups change after it, one step at a time.
func (n *Node) removeNode(ctx context.Context, id string) error {
	for {
		conds, writes, refusal := n.departure(id)
		// Also if it is refused, or said already: this node's rows may be those of a while ago. They are as new as
		// what a conflict rests on when it is returned.
		err := n.meta.Write(ctx, conds, writes)
		if !errors.Is(err, record.ErrConflict) {
			return cmp.Or(err, refusal)
		}
	}
}

// departure is what says that the present incarnation of a node is to leave, as long as the rows are as this node
// has them, or why it can not.
func (n *Node) departure(id string) (conds []record.MetaCond, writes []record.MetaWrite, refusal error) {
	for _, key := range []string{cluster.MembershipKey, replication.NodeKey(id), cluster.LeavePrefix + id} {
		row, _ := n.meta.Get(key)
		conds = append(conds, record.MetaCond{Key: key, Version: row.Version})
	}
	desired, _ := n.view.Desired()
	stays := func(v string) bool {
		return v != id && !n.view.Leaving(v)
	}
	if slices.Contains(desired.Voters, id) && !slices.ContainsFunc(desired.Voters, stays) {
		return conds, nil, fmt.Errorf("node %s cannot leave: it is the only voter, or the last one that is not leaving", id)
	}
	server := n.view.Replica(id, replication.Metadata)
	if server == "" {
		return conds, nil, fmt.Errorf("node %s: %w", id, record.ErrNotFound)
	}
	return conds, []record.MetaWrite{{Key: cluster.LeavePrefix + id, Value: []byte(server)}}, nil
}

// readiness says why this node does not serve; nothing if it does.
func (n *Node) readiness() []string {
	why := append(n.boot.WaitingFor(), n.boot.WaitingAfterRestore()...)
	if n.host.ClusterID() == "" {
		why = append(why, "not a member of a cluster yet")
	}
	if text := n.boot.Disagreement(); text != "" {
		why = append(why, text)
	}
	for _, g := range n.host.Groups() {
		st := g.Status()
		if st.Damage != nil {
			why = append(why, cluster.DescribeDamage(st.Damage))
			continue
		}
		if !st.Replicating {
			why = append(why, fmt.Sprintf("group %d has no active leader", g.ID()))
		}
	}
	for _, id := range n.view.MissingInitialVoters() {
		why = append(why, "initial voter "+id+" has not received the initial configuration yet")
	}
	if n.server != nil {
		if since, down := n.server.LinkDown(); down {
			why = append(why, fmt.Sprintf("hub link down for %v", time.Since(since).Round(time.Millisecond)))
		}
		why = append(why, n.hubReadiness()...)
	}
	if text := n.transition(); text != "" && (len(why) == 0 || n.scaling.stopping.Load()) {
		why = append(why, text)
	}
	if len(why) == 0 && n.awaitsLevel() {
		why = append(why, "the cluster's feature level is being raised")
	}
	if len(why) == 0 {
		n.scaling.wasReady.Store(true)
	}
	return why
}

// open says whether streams may be created: the cluster is founded, and every founder
// holds the first configuration. The list of founders is older than the cluster's id.
func (n *Node) open() bool {
	return n.host.ClusterID() != "" && len(n.view.MissingInitialVoters()) == 0 && !n.awaitsLevel() && !n.view.Restoring()
}
