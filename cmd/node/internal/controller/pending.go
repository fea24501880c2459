package controller

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A pendingQuery is a CallPending that waits for the next round of control.
type pendingQuery struct {
	node  string
	reply chan pendingReply // buffered
}

type pendingReply struct {
	change string
	err    error
}

// onPending replies with the change of voters that the caller should wait for, or with nothing. The reply is based
// on a decision made after the call arrived.
func (c *Controller) onPending(ctx context.Context, from string, _ uint32, _ []byte) ([]byte, error) {
	q := pendingQuery{from, make(chan pendingReply, 1)}
	c.mu.Lock()
	c.queries = append(c.queries, q)
	c.mu.Unlock()
	select {
	case r := <-q.reply:
		return []byte(r.change), r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pendingFor describes the change of voters that is under way, or that is about to give a vote to the node id.
func (c *Controller) pendingFor(id string, nodes []membership.Node, s *cluster.Survey) string {
	desired, _ := c.view.Desired()
	if !s.Stopping[id] && !slices.Contains(desired.Voters, id) && membership.Expects(c.cfg.MembershipRules(), desired, nodes, id) {
		return "this node is about to become a voter"
	}
	return c.view.ChangingVoters(desired, s)
}

// errNotDeciding is the reply to CallPending from a node that does not lead group 0.
var errNotDeciding = fmt.Errorf("%w: of group 0", record.ErrNotLeader)

// takeQueries returns the queries that arrived since the last call.
func (c *Controller) takeQueries() []pendingQuery {
	c.mu.Lock()
	defer c.mu.Unlock()
	queries := c.queries
	c.queries = nil
	return queries
}
