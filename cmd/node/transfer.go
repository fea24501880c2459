package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// successorPoll is the pause between two such calls.
	successorPoll = 5 * time.Millisecond
	// successorTimeout is how long a former leader waits for any leader to be known, and for one call.
	successorTimeout = time.Second
	// oldSuccessorWait stands in for the reply of a release that does not know CallClaim.
	oldSuccessorWait = 200 * time.Millisecond
)

// claimRequest is the payload of CallClaim. The reply is "true" or "false".
type claimRequest struct {
	Term  uint64 `json:"term"`
	Pulls bool   `json:"pulls"`
}

// transferGroup moves the leadership of a group to a node, or to the best one if to is empty, without a gap for
// clients. Every planned transfer goes through it.
func (n *Node) transferGroup(ctx context.Context, g *replication.Group, to string) error {
	transfer := func(ctx context.Context) error {
		targets := []string{to}
		if to == "" {
			targets = append(n.attachedFirst(ctx, n.preferredSuccessors(g)), "")
		}
		return transferToAny(ctx, targets, g.Transfer)
	}
	select {
	case <-n.ready:
		return n.server.Transfer(ctx, g.ID(), transfer)
	default:
		return transfer(ctx)
	}
}

// transferToAny tries the targets in turn while this node leads. A voter that restarted a moment ago is up to date,
// but rejects the leadership until it may vote again.
func transferToAny(ctx context.Context, targets []string, transfer func(context.Context, string) error) (err error) {
	for _, id := range targets {
		if err = transfer(ctx, id); err == nil || errors.Is(err, record.ErrNotLeader) || ctx.Err() != nil {
			break
		}
	}
	return err
}

// preferredSuccessors lists the voters that are staying and whose hub is connected, the most up to date first.
func (n *Node) preferredSuccessors(g *replication.Group) []string {
	if n.hub == nil {
		return nil
	}
	routed, err := n.hub.RouteNames()
	if err != nil {
		return nil
	}
	desired, _ := n.view.Desired()
	match := make(map[string]uint64)
	for _, p := range g.Progress() {
		match[p.Server] = p.Match
	}
	members := slices.DeleteFunc(g.Status().Members, func(m replication.Member) bool {
		draining := slices.ContainsFunc(n.peers.Members(), func(p discovery.Member) bool {
			return p.NodeID == m.Node && p.Tags.Draining
		})
		return !m.Voter || draining || !slices.Contains(routed, m.Node) || !slices.Contains(desired.Voters, m.Node)
	})
	slices.SortStableFunc(members, func(a, b replication.Member) int {
		return cmp.Compare(match[b.Server], match[a.Server])
	})
	ids := make([]string, len(members))
	for i, m := range members {
		ids[i] = m.Node
	}
	return ids
}

// stepDown implements ingress.Config.StepDown.
func (n *Node) stepDown(ctx context.Context, group uint32, to string) error {
	ctx, cancel := context.WithTimeout(ctx, resignTimeout)
	defer cancel()
	return n.transferGroup(ctx, n.host.Group(group), to)
}

// awaitSuccessor implements ingress.Config.AwaitSuccessor.
func (n *Node) awaitSuccessor(ctx context.Context, group uint32, term uint64, pulls bool) error {
	payload, err := json.Marshal(claimRequest{Term: term, Pulls: pulls})
	if err != nil {
		return err
	}
	serves, reached := false, time.Now()
	var oldSince time.Time
	task.Every(ctx, successorPoll, func() bool {
		leader, _ := n.host.Group(group).Leader()
		if leader == "" {
			return n.tasks.Context().Err() == nil && time.Since(reached) < successorTimeout
		}
		call, cancel := context.WithTimeout(ctx, successorTimeout)
		defer cancel()
		reply, err := n.host.Transport().Call(call, leader, group, cluster.CallClaim, payload)
		switch {
		case err == nil:
			serves, reached = string(reply) == "true", time.Now()
		case errors.Is(err, transport.ErrRefused):
			oldSince = cmp.Or(oldSince, time.Now())
			serves, reached = time.Since(oldSince) >= oldSuccessorWait, time.Now()
		}
		return !serves && time.Since(reached) < successorTimeout
	})
	if !serves {
		return fmt.Errorf("group %d: %w", group, cmp.Or(ctx.Err(), errNoSuccessor))
	}
	return nil
}

var errNoSuccessor = errors.New("no leader can be reached")

// onClaim answers CallClaim.
func (n *Node) onClaim(_ context.Context, _ string, group uint32, payload []byte) ([]byte, error) {
	var req claimRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, err
	}
	if n.host.Group(group) == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotFound)
	}
	return json.Marshal(n.server.Claim(group, req.Term, req.Pulls))
}
