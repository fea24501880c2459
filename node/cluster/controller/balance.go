package controller

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// backoffFactor is a period, in multiples of Settings.Balance. If a transferred group returns within it, the target is
// assumed to have rejected the leadership (no hub link, a wrong clock, corrupt metadata), and gets no group for the same
// period.
const backoffFactor = 3

// afterMoveWait is how long a group keeps its leader after a stream move. The move's row is deleted by its commit, before
// the source has passed its parked requests to the target's leader.
const afterMoveWait = time.Second

// balancer holds the state for spreading the stream groups' leaders over the voters. Only Run's goroutine uses it.
type balancer struct {
	terms    map[uint32]*replication.Term
	since    map[uint32]time.Time // since when this node has led each group with its present voters
	sent     map[uint32]sentGroup
	excluded map[string]time.Time // until when each node gets no group
	moved    map[uint32]time.Time // when each group's stream move was first seen to have ended; zero while it runs
	failed   map[uint32]string    // the error of each group's last transfer, which is logged once
}

type sentGroup struct {
	to string
	at time.Time
}

func newBalancer() *balancer {
	return &balancer{
		terms: make(map[uint32]*replication.Term), since: make(map[uint32]time.Time),
		sent: make(map[uint32]sentGroup), excluded: make(map[string]time.Time), moved: make(map[uint32]time.Time),
		failed: make(map[uint32]string),
	}
}

// observeTerm records when this node began to lead a group, and excludes the previous target if the group came back
// early.
func (b *balancer) observeTerm(group uint32, t *replication.Term, now time.Time, period time.Duration) {
	if t == b.terms[group] {
		return
	}
	b.terms[group] = t
	delete(b.failed, group)
	if t == nil {
		return
	}
	b.since[group] = now
	if g, ok := b.sent[group]; ok && now.Sub(g.at) < backoffFactor*period {
		b.excluded[g.to] = now.Add(backoffFactor * period)
	}
	delete(b.sent, group)
}

// observeMoves keeps in moved the groups that are in a stream move, or have been within afterMoveWait.
func (b *balancer) observeMoves(moving map[uint32]bool, now time.Time) {
	for group, ended := range b.moved {
		if ended.IsZero() {
			b.moved[group] = now
		} else if now.Sub(ended) >= afterMoveWait {
			delete(b.moved, group)
		}
	}
	for group := range moving {
		b.moved[group] = time.Time{}
	}
}

// forgetGroups drops the state of the groups that this node no longer holds.
func (b *balancer) forgetGroups(held func(group uint32) bool) {
	for group := range b.terms {
		if !held(group) {
			delete(b.terms, group)
			delete(b.since, group)
			delete(b.failed, group)
			delete(b.sent, group)
		}
	}
}

// balanceLeaders transfers each group that has another preferred leader. Of the groups that every node holds, it transfers
// one to a node that leads at least two fewer.
func (c *Controller) balanceLeaders(ctx context.Context) {
	now, layout := time.Now(), c.view.Layout()
	c.balancer.forgetGroups(func(group uint32) bool { return c.host.Group(group) != nil })
	c.balancer.observeMoves(movingGroups(c.view), now)
	leaders := make(map[uint32]string)
	for _, g := range c.host.Groups()[1:] {
		c.balancer.observeTerm(g.ID(), g.Term(), now, c.cfg.MembershipRules().Balance)
		if layout.Uniform(g.ID()) {
			leaders[g.ID()] = g.Status().Leader
		} else if to := layout.Placement(g.ID()).Leader; c.mayTakeOver(g, to, now) {
			c.transferForBalance(ctx, g, to, now)
		}
	}
	desired, version := c.view.Desired()
	if version == 0 {
		return
	}
	if id, to, ok := membership.Balance(c.cfg.NodeID, leaders, c.eligibleLeaders(desired.Voters, now)); ok {
		if g := c.host.Group(id); g != nil {
			c.transferForBalance(ctx, g, to, now)
		}
	}
}

// mayTakeOver reports whether this node leads a group, and another node can take it without interrupting a copy.
func (c *Controller) mayTakeOver(g *replication.Group, to string, now time.Time) bool {
	if to == "" || to == c.cfg.NodeID || g.Term() == nil || len(c.eligibleLeaders([]string{to}, now)) == 0 {
		return false
	}
	st := g.Status()
	members := cluster.ReplicaStates(g, st.Members, st.LastLog)
	return healthyVoter(c.cfg.MembershipRules(), members, to) && slices.Contains(c.transfers.PreferredSuccessors(g), to) &&
		!slices.ContainsFunc(members, func(m membership.Member) bool { return m.Installing })
}

// transferForBalance transfers a group that this node has led for long enough, unless that would abort a stream move.
func (c *Controller) transferForBalance(ctx context.Context, g *replication.Group, to string, now time.Time) {
	id := g.ID()
	if g.Term() == nil || now.Sub(c.balancer.since[id]) < c.cfg.MembershipRules().Balance {
		return // so that an election moves nothing, and each group moves once
	}
	if _, moved := c.balancer.moved[id]; moved || movingGroups(c.view)[id] {
		return
	}
	if len(c.transfers.AttachedAmong(ctx, []string{to})) == 0 {
		c.balancer.excluded[to] = now.Add(backoffFactor * c.cfg.MembershipRules().Balance)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.TransferTimeout)
	defer cancel()
	c.balancer.sent[id] = sentGroup{to, now}
	if err := c.transfers.Transfer(ctx, g, to); err != nil {
		delete(c.balancer.sent, id)
		if !errors.Is(err, record.ErrNotLeader) && c.balancer.failed[id] != err.Error() {
			c.balancer.failed[id] = err.Error()
			c.log.Info("leadership was not transferred for balance",
				zap.Uint32("group", id), zap.String("to", to), zap.Error(err))
		}
		return
	}
	c.log.Info("transferred leadership to a node that leads fewer groups", zap.Uint32("group", id), zap.String("to", to))
}

// eligibleLeaders returns those of the voters to which a group may be transferred.
func (c *Controller) eligibleLeaders(voters []string, now time.Time) []string {
	steady := make(map[string]bool)
	for _, m := range c.peers.Members() {
		steady[m.NodeID] = m.Status == discovery.Alive && !m.Tags.Draining
	}
	return slices.DeleteFunc(slices.Clone(voters), func(id string) bool {
		gone := c.peers.Gossip() != nil && !steady[id] && id != c.cfg.NodeID
		low, _ := c.transfers.LowDisk(id)
		badDisk := low || c.transfers.SlowDisk(id)
		return c.view.Leaving(id) || gone || badDisk || now.Before(c.balancer.excluded[id]) || !c.transfers.HasRoute(id)
	})
}
