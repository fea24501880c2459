package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

type scaling struct {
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

// errNotDeciding is the reply to CallPending from a node that does not lead group 0.
var errNotDeciding = fmt.Errorf("%w: of group 0", record.ErrNotLeader)
