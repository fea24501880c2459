package cluster

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/replication/membership"
)

// quorumTick is the shortest pause between two censuses of AwaitQuorum.
const quorumTick = 250 * time.Millisecond

// AwaitQuorum returns when this stopping node can exit without costing a group its majority, or when ctx ends. After each
// census that forbids the exit, it calls waiting with the reason.
//
// A node that waits here reports that it is held, and other stopping nodes count it as available. Otherwise two would wait
// for each other. It withdraws that report before its deciding census, so if two nodes decide at once, at least one sees
// that the other is about to exit.
func (sv *Surveyor) AwaitQuorum(ctx context.Context, waiting func(why string)) {
	defer sv.held.Store(false)
	for {
		why := sv.Census(ctx).quorumNeeds(sv.cfg.NodeID)
		wasHeld := sv.held.Swap(why != "")
		mayStop := why == "" && !wasHeld
		if ctx.Err() != nil || mayStop {
			return
		}
		if why == "" {
			continue
		}
		waiting(why)
		select {
		case <-ctx.Done():
		case <-time.After(quorumTick + rand.N(quorumTick)): //nolint:gosec // jitter, to break a tie
		}
	}
}

// quorumNeeds says why the exit of a node would cost a group its majority, or returns "". A majority that is lost already
// needs no node, and neither does a cluster whose nodes are all stopping.
func (c *Census) quorumNeeds(id string) string {
	if c.AllStopping() {
		return ""
	}
	withHeld := *c
	withHeld.unavailable = maps.Clone(c.unavailable)
	maps.DeleteFunc(withHeld.unavailable, func(node, _ string) bool { return c.survey.held[node] })
	for _, group := range c.servingGroups() {
		if why := withHeld.stopObstacle(id, group); why != "" && c.isVoter(id, group) && c.majorityRuns(group) {
			return why
		}
	}
	return ""
}

// LacksPeers reports whether the cluster cannot serve until more nodes start. It is false while this node only catches up,
// or waits for an election among voters that all reply.
func (sv *Surveyor) LacksPeers(ctx context.Context) bool {
	if sv.view.Restoring() || len(sv.view.MissingInitialVoters()) > 0 {
		return true
	}
	c := sv.Census(ctx)
	absent := func(m membership.Member) bool { return m.Voter && c.survey.Unreachable[m.Node] }
	return slices.ContainsFunc(c.servingGroups(), func(group uint32) bool {
		members := c.members[group]
		return c.survey.Leader(group) == "" && (len(members) == 0 || slices.ContainsFunc(members, absent))
	})
}
