package controller

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// backoffFactor is a period, in multiples of Settings.Balance. If a transferred group returns within it, the target is
// assumed to have rejected the leadership (no hub link, a wrong clock, corrupt metadata), and gets no group for the same
// period.
const backoffFactor = 3

// balancer holds the state for spreading the stream groups' leaders over the voters. Only Run's goroutine uses it.
type balancer struct {
	terms    map[uint32]*replication.Term
	since    map[uint32]time.Time // since when this node has led each group
	sent     map[uint32]sentGroup
	excluded map[string]time.Time // until when each node gets no group
}

type sentGroup struct {
	to string
	at time.Time
}

func newBalancer() *balancer {
	return &balancer{
		terms: make(map[uint32]*replication.Term), since: make(map[uint32]time.Time),
		sent: make(map[uint32]sentGroup), excluded: make(map[string]time.Time),
	}
}

// observeTerm records when this node began to lead a group, and excludes the previous target if the group came back
// early.
func (b *balancer) observeTerm(group uint32, t *replication.Term, now time.Time, period time.Duration) {
	if t == b.terms[group] {
		return
	}
	b.terms[group] = t
	if t == nil {
		return
	}
	b.since[group] = now
	if g, ok := b.sent[group]; ok && now.Sub(g.at) < backoffFactor*period {
		b.excluded[g.to] = now.Add(backoffFactor * period)
	}
	delete(b.sent, group)
}

// balanceLeaders transfers one group to a node that leads at least two fewer.
func (c *Controller) balanceLeaders(ctx context.Context) {
	now := time.Now()
	leaders := make(map[uint32]string)
	for _, g := range c.host.Groups()[1:] {
		c.balancer.observeTerm(g.ID(), g.Term(), now, c.cfg.MembershipRules().Balance)
		leaders[g.ID()] = g.Status().Leader
	}
	id, to, ok := membership.Balance(c.cfg.NodeID, leaders, c.eligibleLeaders(now))
	if !ok {
		return
	}
	g := c.host.Group(id)
	if g.Term() == nil || now.Sub(c.balancer.since[id]) < c.cfg.MembershipRules().Balance {
		return // so that an election moves nothing, and each group moves once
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
		if !errors.Is(err, record.ErrNotLeader) {
			c.log.Info("leadership was not transferred for balance",
				zap.Uint32("group", id), zap.String("to", to), zap.Error(err))
		}
		return
	}
	c.log.Info("transferred leadership to a node that leads fewer groups", zap.Uint32("group", id), zap.String("to", to))
}

// eligibleLeaders returns the voters to which a group may be transferred.
func (c *Controller) eligibleLeaders(now time.Time) []string {
	desired, version := c.view.Desired()
	if version == 0 {
		return nil
	}
	steady := make(map[string]bool)
	for _, m := range c.peers.Members() {
		steady[m.NodeID] = m.Status == discovery.Alive && !m.Tags.Draining
	}
	return slices.DeleteFunc(slices.Clone(desired.Voters), func(id string) bool {
		gone := c.peers.Gossip() != nil && !steady[id] && id != c.cfg.NodeID
		return c.view.Leaving(id) || gone || now.Before(c.balancer.excluded[id])
	})
}
