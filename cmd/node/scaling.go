package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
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

// scaling is the state of this node's arrival in the cluster and of its departure.
type scaling struct {
	// joining says why the node is not ready yet. It is nil before the first check, and "" for good after the last.
	joining  atomic.Pointer[string]
	stopping atomic.Bool
	// registered is set once the registry names this process's replicas.
	registered atomic.Bool
	wasReady   atomic.Bool // readiness has found nothing to wait for, at least once
	// fatal is set when the node cannot continue. It may be a duplicate, which must not move the real node's vote.
	fatal atomic.Bool

	restarts restarts

	mu      sync.Mutex
	queries []pendingQuery // guarded by mu
}

// A pendingQuery is a CallPending that waits for the next round of control.
type pendingQuery struct {
	node  string
	reply chan pendingReply // buffered
}

type pendingReply struct {
	change string
	err    error
}

// takeQueries returns the queries that arrived since the last call.
func (s *scaling) takeQueries() []pendingQuery {
	s.mu.Lock()
	defer s.mu.Unlock()
	queries := s.queries
	s.queries = nil
	return queries
}

// onPending replies with the change of voters that the caller should wait for, or with nothing. The reply is based
// on a decision made after the call arrived.
func (n *Node) onPending(ctx context.Context, from string, _ uint32, _ []byte) ([]byte, error) {
	q := pendingQuery{from, make(chan pendingReply, 1)}
	n.scaling.mu.Lock()
	n.scaling.queries = append(n.scaling.queries, q)
	n.scaling.mu.Unlock()
	select {
	case r := <-q.reply:
		return []byte(r.change), r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pendingFor describes the change of voters that is under way, or that is about to give a vote to the node id.
func (n *Node) pendingFor(id string, nodes []membership.Node, s *cluster.Survey) string {
	desired, _ := n.view.Desired()
	if !s.Stopping[id] && !slices.Contains(desired.Voters, id) && membership.Expects(n.cfg.MembershipRules(), desired, nodes, id) {
		return "this node is about to become a voter"
	}
	return n.view.ChangingVoters(desired, s)
}

// pending asks the leader of group 0 which change of voters this node should wait for; "" means none.
func (n *Node) pending(ctx context.Context) string {
	leader := n.host.Group(replication.Metadata).Status().Leader
	if leader == "" {
		return "group 0 has no leader"
	}
	ctx, cancel := context.WithTimeout(ctx, pendingTimeout)
	defer cancel()
	b, err := n.host.Transport().Call(ctx, leader, replication.Metadata, cluster.CallPending, nil)
	switch {
	case errors.Is(err, transport.ErrRefused): // an older version leads: it only finishes what was decided
		desired, _ := n.view.Desired()
		return n.view.ChangingVoters(desired, &cluster.Survey{})
	case err != nil:
		return "no reply from the leader of group 0: " + err.Error()
	default:
		return string(b)
	}
}

// errNotDeciding is the reply to CallPending from a node that does not lead group 0.
var errNotDeciding = fmt.Errorf("%w: of group 0", record.ErrNotLeader)

// votesAreFixed reports that no vote can move: every node in sight is one of at most three voters.
func (n *Node) votesAreFixed() bool {
	if n.gossip == nil {
		return true
	}
	members := n.host.Group(replication.Metadata).Status().Members
	voter := func(id string) bool {
		return slices.ContainsFunc(members, func(m replication.Member) bool { return m.Node == id && m.Voter })
	}
	desired, _ := n.view.Desired()
	others := slices.Concat(n.peers.Live(), desired.Followers)
	return len(members) <= n.cfg.MembershipRules().MinVoters && n.view.ChangingVoters(desired, &cluster.Survey{}) == "" &&
		len(slices.DeleteFunc(others, voter)) == 0
}

// arrive keeps the node from reporting ready until it has caught up in every group and has the vote that is due to it.
func (n *Node) arrive(ctx context.Context) {
	mayVote := time.Now().Add(n.cfg.Timeouts().Heartbeat)
	// The second pass covers what was written during the first, which may have been a long snapshot transfer.
	for range 2 {
		for _, g := range n.host.Groups() {
			why := fmt.Sprintf("group %d is catching up with its leader", g.ID())
			n.scaling.joining.Store(&why)
			task.Every(ctx, cluster.PollInterval, func() bool { return !n.catchUp(ctx, g) })
		}
	}
	// A replica neither votes nor takes over for one heartbeat timeout after it starts. If the leader were stopped
	// in that time, its transfer could fail.
	n.scaling.joining.Store(new("the node cannot vote yet"))
	task.Every(ctx, cluster.PollInterval, func() bool { return n.view.Voters(replication.Metadata) > 1 && time.Now().Before(mayVote) })
	wait, cancel := context.WithTimeout(ctx, promotionTimeout)
	defer cancel()
	// Restarted before it has registered, a node with replaced replicas would have them replaced again.
	n.scaling.joining.Store(new("the node is not registered yet"))
	task.Every(wait, cluster.PollInterval, func() bool { return !n.scaling.registered.Load() })
	task.Every(wait, cluster.PollInterval, func() bool {
		if n.votesAreFixed() {
			return false
		}
		why := n.pending(wait)
		n.scaling.joining.Store(&why)
		return why != ""
	})
	if ctx.Err() == nil {
		n.scaling.joining.Store(new(string))
		n.announcePhase(ctx)
	}
}

// catchUp waits until the local replica has applied what its leader has applied now, and reports whether it has.
func (n *Node) catchUp(ctx context.Context, g *replication.Group) bool {
	if st := g.Status(); !st.Replicating || !cluster.HasReplica(st, st.Server) {
		return false
	}
	// Bounded, because the leader may vanish and the replica may be replaced. The caller tries again.
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	return n.view.ReadIndex(ctx, g.ID()) == nil
}

// transition says why a node that is joining or stopping is not ready; "" if it is doing neither.
func (n *Node) transition() string {
	switch why := n.scaling.joining.Load(); {
	case n.scaling.stopping.Load():
		return "the node is stopping"
	case why == nil:
		return "the node is starting"
	default:
		return *why
	}
}

// retire is the first step of a graceful shutdown. It announces the stop and waits until another node has this
// node's vote, if one can take it. The node keeps serving clients meanwhile.
func (n *Node) retire(ctx context.Context) {
	n.scaling.stopping.Store(true)
	if n.gossip == nil || ctx.Err() != nil || n.scaling.fatal.Load() {
		return
	}
	var announce sync.WaitGroup
	defer announce.Wait()
	announce.Go(func() {
		// The tag outlives the process. Without it, the others only take longer to replace this node.
		_ = n.gossip.SetTags(func(t *discovery.Tags) { t.Draining = true })
	})
	timeout := retireTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2) // the rest of the shutdown needs time too
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	why := ""
	task.Every(ctx, cluster.PollInterval, func() bool {
		why = ""
		if !n.parting.Load() && !n.votesAreFixed() && n.majorityConnected() {
			why = n.pending(ctx)
		}
		return why != ""
	})
	if why != "" {
		n.log.Warn("stopping before the voters have changed; the other nodes finish the change",
			zap.String("reason", why))
	}
}

// majorityConnected reports whether this node is in group 0 and connected to a majority of its voters. Without one
// no vote can move, as when all nodes stop together.
func (n *Node) majorityConnected() bool {
	connected := map[string]bool{n.cfg.NodeID: true}
	for _, p := range n.host.Transport().Peers() {
		connected[p.NodeID] = connected[p.NodeID] || p.Connected || p.Accepted
	}
	st := n.host.Group(replication.Metadata).Status()
	voters, present := 0, 0
	for _, m := range st.Members {
		if m.Voter {
			voters++
			if connected[m.Node] {
				present++
			}
		}
	}
	return cluster.HasReplica(st, st.Server) && present > voters/2
}
