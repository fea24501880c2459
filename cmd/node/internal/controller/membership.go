package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// govern runs one round of the membership controller if this node leads group 0, and replies to the queries.
func (c *Controller) govern(ctx context.Context, nodes []membership.Node, queries []pendingQuery) {
	var s *cluster.Survey
	err := errNotDeciding
	if c.meta.Leading() {
		if c.leadingSince.IsZero() {
			c.leadingSince = time.Now()
		}
		s = c.assess(ctx, nodes)
		if err = c.decide(ctx, nodes); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot update the desired membership; retrying", zap.Error(err))
		}
	} else {
		c.leadingSince = time.Time{}
	}
	for _, q := range queries {
		if err != nil {
			q.reply <- pendingReply{err: err}
		} else {
			q.reply <- pendingReply{change: c.pendingFor(q.node, nodes, s)}
		}
	}
}

// decide writes, as leader of group 0, who is to vote and who is to follow.
func (c *Controller) decide(ctx context.Context, nodes []membership.Node) error {
	before, version := c.view.Desired()
	if len(before.Voters) == 0 {
		return nil
	}
	row, _ := c.meta.Get(replication.ClusterKey) // admissible depends on its level
	after := membership.Plan(c.cfg.MembershipRules(), before, c.admissible(nodes, before))
	if version != 0 && after.Equal(before) {
		return errors.Join(c.view.RaiseLevel(ctx), c.forget(ctx, nodes))
	}
	value, err := json.Marshal(after)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	conds := []record.MetaCond{
		{Key: cluster.MembershipKey, Version: version}, {Key: replication.ClusterKey, Version: row.Version},
	}
	err = c.meta.Write(ctx, conds, []record.MetaWrite{{Key: cluster.MembershipKey, Value: value}})
	if err == nil {
		c.log.Info("membership", zap.Strings("voters", after.Voters), zap.Strings("followers", after.Followers))
	}
	if errors.Is(err, record.ErrConflict) {
		return nil // somebody else decided meanwhile
	}
	return err
}

// step makes the next change of a group that this node leads.
func (c *Controller) step(ctx context.Context, g *replication.Group) {
	t := g.Term()
	if t == nil || t.Check() != nil {
		return
	}
	st := g.Status()
	desired, version := c.view.Desired()
	if version == 0 {
		return // nothing was ever decided
	}
	v := membership.View{
		Leader: c.cfg.NodeID, Desired: desired, Replicas: make(map[string]string), Members: cluster.ReplicaStates(g, st.Members, st.LastLog),
	}
	for _, id := range slices.Concat(desired.Voters, desired.Followers) {
		v.Replicas[id] = c.view.Replica(id, g.ID())
	}
	if g.ID() == replication.Metadata {
		if !c.leadingSince.IsZero() {
			v.Leads = time.Since(c.leadingSince)
		}
		var err error
		if v.Elsewhere, err = c.inEventGroups(); err != nil {
			c.log.Warn("membership change is waiting: cannot read the members of the groups", zap.Error(err))
			return
		}
	}
	next := membership.Step(c.cfg.MembershipRules(), v)
	if next.Kind == membership.None {
		why := withoutDigits(next.Reason)
		if why != c.reasons[g.ID()] && why != "" {
			c.log.Info("membership change is waiting", zap.Uint32("group", g.ID()), zap.String("reason", next.Reason))
		}
		c.reasons[g.ID()] = why
		if to := membership.Successor(c.cfg.MembershipRules(), v); to != "" {
			if routed := c.transfers.PreferredSuccessors(g); len(routed) > 0 && !slices.Contains(routed, to) {
				to = routed[0] // clients cannot reach a leader whose hub is not connected yet
			}
			c.transfers.TryTransfer(ctx, g, to)
		}
		return
	}
	c.log.Info("membership change", zap.Uint32("group", g.ID()), zap.Stringer("change", next.Kind),
		zap.String("replica", next.Server), zap.String("reason", next.Reason))
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	if err := g.Configure(ctx, change(next.Kind), next.Server, st.Configured); err != nil {
		c.log.Warn("membership change failed; retrying", zap.Uint32("group", g.ID()),
			zap.String("replica", next.Server), zap.Error(err))
	}
}

// withoutDigits tells reasons apart: one is logged once, however many entries a replica still lacks. Two that differ
// in a number only, as in the one of a node, count as one.
func withoutDigits(reason string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, reason)
}

// inEventGroups are the nodes in the registered configurations of event groups, each with one of these groups.
func (c *Controller) inEventGroups() (map[string]uint32, error) {
	in := make(map[string]uint32)
	for _, g := range c.host.Groups()[1:] {
		row, _, err := replication.Row[replication.GroupRow](c.host.Meta(), replication.GroupKey(g.ID()))
		if err != nil {
			return nil, fmt.Errorf("group %d: %w", g.ID(), err)
		}
		for _, m := range row.Members {
			in[m.Node] = g.ID()
		}
	}
	return in, nil
}

func change(k membership.Kind) replication.Change {
	switch k {
	case membership.Promote:
		return replication.AddVoter
	case membership.Demote:
		return replication.Demote
	case membership.Remove:
		return replication.Remove
	default:
		return replication.AddNonvoter
	}
}
