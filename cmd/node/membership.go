package node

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
func (n *Node) govern(ctx context.Context, nodes []membership.Node, queries []pendingQuery) {
	var s *cluster.Survey
	err := errNotDeciding
	if n.meta.Leading() {
		if n.leadingSince.IsZero() {
			n.leadingSince = time.Now()
		}
		s = n.assess(ctx, nodes)
		if err = n.decide(ctx, nodes); err != nil && ctx.Err() == nil {
			n.log.Warn("cannot update the desired membership; retrying", zap.Error(err))
		}
	} else {
		n.leadingSince = time.Time{}
	}
	for _, q := range queries {
		if err != nil {
			q.reply <- pendingReply{err: err}
		} else {
			q.reply <- pendingReply{change: n.pendingFor(q.node, nodes, s)}
		}
	}
}

// decide writes, as leader of group 0, who is to vote and who is to follow.
func (n *Node) decide(ctx context.Context, nodes []membership.Node) error {
	before, version := n.view.Desired()
	if len(before.Voters) == 0 {
		return nil
	}
	row, _ := n.meta.Get(replication.ClusterKey) // admissible depends on its level
	after := membership.Plan(n.cfg.MembershipRules(), before, n.admissible(nodes, before))
	if version != 0 && after.Equal(before) {
		return errors.Join(n.view.RaiseLevel(ctx), n.forget(ctx, nodes))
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
	err = n.meta.Write(ctx, conds, []record.MetaWrite{{Key: cluster.MembershipKey, Value: value}})
	if err == nil {
		n.log.Info("membership", zap.Strings("voters", after.Voters), zap.Strings("followers", after.Followers))
	}
	if errors.Is(err, record.ErrConflict) {
		return nil // somebody else decided meanwhile
	}
	return err
}

// step makes the next change of a group that this node leads.
func (n *Node) step(ctx context.Context, g *replication.Group) {
	t := g.Term()
	if t == nil || t.Check() != nil {
		return
	}
	st := g.Status()
	desired, version := n.view.Desired()
	if version == 0 {
		return // nothing was ever decided
	}
	v := membership.View{
		Leader: n.cfg.NodeID, Desired: desired, Replicas: make(map[string]string), Members: cluster.ReplicaStates(g, st.Members, st.LastLog),
	}
	for _, id := range slices.Concat(desired.Voters, desired.Followers) {
		v.Replicas[id] = n.view.Replica(id, g.ID())
	}
	if g.ID() == replication.Metadata {
		if !n.leadingSince.IsZero() {
			v.Leads = time.Since(n.leadingSince)
		}
		var err error
		if v.Elsewhere, err = n.inEventGroups(); err != nil {
			n.log.Warn("membership change is waiting: cannot read the members of the groups", zap.Error(err))
			return
		}
	}
	c := membership.Step(n.cfg.MembershipRules(), v)
	if c.Kind == membership.None {
		why := withoutDigits(c.Reason)
		if why != n.reasons[g.ID()] && why != "" {
			n.log.Info("membership change is waiting", zap.Uint32("group", g.ID()), zap.String("reason", c.Reason))
		}
		n.reasons[g.ID()] = why
		if to := membership.Successor(n.cfg.MembershipRules(), v); to != "" {
			if routed := n.front.Transfers.PreferredSuccessors(g); len(routed) > 0 && !slices.Contains(routed, to) {
				to = routed[0] // clients cannot reach a leader whose hub is not connected yet
			}
			n.front.Transfers.TryTransfer(ctx, g, to)
		}
		return
	}
	n.log.Info("membership change", zap.Uint32("group", g.ID()), zap.Stringer("change", c.Kind),
		zap.String("replica", c.Server), zap.String("reason", c.Reason))
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	if err := g.Configure(ctx, change(c.Kind), c.Server, st.Configured); err != nil {
		n.log.Warn("membership change failed; retrying", zap.Uint32("group", g.ID()),
			zap.String("replica", c.Server), zap.Error(err))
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
func (n *Node) inEventGroups() (map[string]uint32, error) {
	in := make(map[string]uint32)
	for _, g := range n.host.Groups()[1:] {
		row, _, err := replication.Row[replication.GroupRow](n.host.Meta(), replication.GroupKey(g.ID()))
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
