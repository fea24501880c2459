package lifecycle

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
)

// An autoscaler sees two signals: a node becomes ready, and a process exits. It takes either as permission to end the
// next node, so both wait until the votes are where they belong.

const (
	// retireTimeout bounds the time that a stopping node waits for its vote to move.
	retireTimeout = 10 * time.Second
	// promotionTimeout bounds the time that a node that has caught up waits for its vote before it reports ready.
	promotionTimeout = 20 * time.Second
	// pendingTimeout bounds one CallPending.
	pendingTimeout = 3 * time.Second
)

// becomeReady delays readiness until the node has caught up in its groups and has any vote that is planned for it.
func (m *Member) becomeReady(ctx context.Context) {
	mayVote := time.Now().Add(m.cfg.Timeouts().Heartbeat)
	await := func(group uint32) {
		m.state.delayReadiness(fmt.Sprintf("group %d is catching up with its leader", group))
		task.Every(ctx, cluster.PollInterval, func() bool { return m.mustCatchUp(group) && !m.catchUp(ctx, group) })
	}
	// The second pass covers what was written during the first, which may have been a long snapshot transfer.
	for range 2 {
		await(replication.Metadata) // first, because it lists the other groups
		for _, group := range m.view.Layout().Groups {
			await(group)
		}
	}
	// A replica neither votes nor takes over for one heartbeat timeout after it starts. If the leader were stopped
	// in that time, its transfer could fail.
	m.state.delayReadiness("the node cannot vote yet")
	task.Every(ctx, cluster.PollInterval, func() bool {
		return m.view.Voters(replication.Metadata) > 1 && time.Now().Before(mayVote)
	})
	wait, cancel := context.WithTimeout(ctx, promotionTimeout)
	defer cancel()
	// Restarted before it has registered, a node with replaced replicas would have them replaced again.
	m.state.delayReadiness("the node is not registered yet")
	task.Every(wait, cluster.PollInterval, func() bool { return !m.registered.Load() })
	task.Every(wait, cluster.PollInterval, func() bool {
		return !m.votesAreFixed() && m.state.delayReadiness(m.askPendingChange(wait))
	})
	m.awaitMissingCopies(ctx)
	if ctx.Err() == nil {
		m.state.markReady()
		m.AnnouncePhase(ctx)
	}
}

// catchUp waits until the local replica has applied what its leader has applied now, and reports whether it has.
func (m *Member) catchUp(ctx context.Context, group uint32) bool {
	g := m.host.Group(group)
	if g == nil {
		return false
	}
	if st := g.Status(); !st.Replicating || !cluster.HasReplica(st, st.Server) {
		return false
	}
	// Bounded, because the leader may vanish and the replica may be replaced. The caller tries again.
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	return m.view.ReadIndex(ctx, group) == nil
}

// Retire follows State.BeginStop in a graceful shutdown. It announces the stop and waits until another node has this
// node's vote, if one can take it, and its copies. The node keeps serving clients meanwhile.
func (m *Member) Retire(ctx context.Context) {
	if m.peers.Gossip() == nil || ctx.Err() != nil || m.state.Failure() != nil || m.evacuated.Load() {
		return
	}
	if m.view.Layout().Limited() {
		if deadline, ok := ctx.Deadline(); ok {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
			defer cancel()
		}
		m.Evacuate(ctx)
		return
	}
	announced := m.announceStop()
	defer announced()
	timeout := retireTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2) // the rest of the shutdown needs time too
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	why := ""
	task.Every(ctx, cluster.PollInterval, func() bool {
		why = m.pendingVote(ctx)
		return why != ""
	})
	if why != "" {
		m.log.Warn("stopping before the voters have changed; the other nodes finish the change",
			zap.String("reason", why))
	}
}

// announceStop marks this node as stopping in gossip. It returns a function that waits until that is done.
func (m *Member) announceStop() (wait func()) {
	var announce sync.WaitGroup
	announce.Go(func() {
		// The tag outlives the process. Without it, the others only take longer to replace this node.
		_ = m.peers.Gossip().SetTags(func(t *discovery.Tags) { t.Draining = true })
	})
	return announce.Wait
}

// pendingVote returns the change of voters that a stopping node should wait for, or "".
func (m *Member) pendingVote(ctx context.Context) string {
	if m.leaving.Load() || m.votesAreFixed() || !m.majorityConnected() {
		return ""
	}
	return m.askPendingChange(ctx)
}

// askPendingChange asks the metadata leader which change of voters this node should wait for. "" means none.
func (m *Member) askPendingChange(ctx context.Context) string {
	leader := m.host.Group(replication.Metadata).Status().Leader
	if leader == "" {
		return "group 0 has no leader"
	}
	ctx, cancel := context.WithTimeout(ctx, pendingTimeout)
	defer cancel()
	b, err := m.host.Transport().Call(ctx, leader, replication.Metadata, cluster.CallPending, nil)
	switch {
	case err != nil:
		return "no reply from the leader of group 0: " + err.Error()
	default:
		return string(b)
	}
}

// votesAreFixed reports that no vote can move: every node in sight is one of at most three voters.
func (m *Member) votesAreFixed() bool {
	if m.peers.Gossip() == nil {
		return true
	}
	members := m.host.Group(replication.Metadata).Status().Members
	voter := func(id string) bool {
		return slices.ContainsFunc(members, func(peer replication.Member) bool { return peer.Node == id && peer.Voter })
	}
	desired, _ := m.view.Desired()
	others := slices.Concat(m.peers.Live(), desired.Followers)
	return len(members) <= m.cfg.MembershipRules().MinVoters && m.view.ChangingVoters(desired, &cluster.Survey{}) == "" &&
		len(slices.DeleteFunc(others, voter)) == 0
}

// majorityConnected reports whether this node is in group 0 and connected to a majority of its voters. Without one
// no vote can move, as when all nodes stop together.
func (m *Member) majorityConnected() bool {
	connected := map[string]bool{m.cfg.NodeID: true}
	for _, p := range m.host.Transport().Peers() {
		connected[p.NodeID] = connected[p.NodeID] || p.Connected || p.Accepted
	}
	st := m.host.Group(replication.Metadata).Status()
	voters, present := 0, 0
	for _, peer := range st.Members {
		if peer.Voter {
			voters++
			if connected[peer.Node] {
				present++
			}
		}
	}
	return cluster.HasReplica(st, st.Server) && present > voters/2
}
