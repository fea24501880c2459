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

// runMetadataRound updates the desired membership if this node leads the metadata group, and replies to the queries.
func (c *Controller) runMetadataRound(ctx context.Context, nodes []membership.Node, queries []pendingQuery) {
	var s *cluster.Survey
	err := errNotMetadataLeader
	if c.meta.Leading() {
		if c.leadingSince.IsZero() {
			c.leadingSince = time.Now()
		}
		s = c.surveyNodes(ctx, nodes)
		if err = c.updateDesired(ctx, nodes); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot update the desired membership; retrying", zap.Error(err))
		}
	} else {
		c.leadingSince = time.Time{}
	}
	for _, q := range queries {
		if err != nil {
			q.reply <- pendingReply{err: err}
		} else {
			q.reply <- pendingReply{change: c.describePendingChange(q.node, nodes, s)}
		}
	}
}

// updateDesired plans the voters and non-voters, and writes the plan if it has changed.
func (c *Controller) updateDesired(ctx context.Context, nodes []membership.Node) error {
	before, version := c.view.Desired()
	if len(before.Voters) == 0 {
		return nil
	}
	row, _ := c.meta.Get(replication.ClusterKey) // dropUnsupported depends on its level
	after := membership.Plan(c.cfg.MembershipRules(), before, c.dropUnsupported(nodes, before))
	if version != 0 && after.Equal(before) {
		return errors.Join(c.view.RaiseLevel(ctx), c.forgetGoneNodes(ctx, nodes))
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
		return nil // another node wrote the row first
	}
	return err
}

// reconfigureGroup makes the next configuration change of a group, if this node leads it.
func (c *Controller) reconfigureGroup(ctx context.Context, g *replication.Group) {
	t := g.Term()
	if t == nil || t.Check() != nil {
		return
	}
	st := g.Status()
	desired, version := c.view.Desired()
	if version == 0 {
		return // there is no desired membership yet
	}
	v := membership.View{
		Leader: c.cfg.NodeID, Desired: desired, Replicas: make(map[string]string),
		Members: cluster.ReplicaStates(g, st.Members, st.LastLog),
	}
	for _, id := range slices.Concat(desired.Voters, desired.Followers) {
		v.Replicas[id] = c.view.Replica(id, g.ID())
	}
	if g.ID() == replication.Metadata {
		if !c.leadingSince.IsZero() {
			v.Leads = time.Since(c.leadingSince)
		}
		var err error
		if v.Elsewhere, err = c.streamGroupMembers(); err != nil {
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
	if err := g.Configure(ctx, raftChange(next.Kind), next.Server, st.Configured); err != nil {
		c.log.Warn("membership change failed; retrying", zap.Uint32("group", g.ID()),
			zap.String("replica", next.Server), zap.Error(err))
	}
}

// withoutDigits normalizes a reason, so that it is not logged again whenever a count in it changes. Reasons that differ
// only in the digits of a node ID also count as equal.
func withoutDigits(reason string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, reason)
}

// streamGroupMembers maps each node in a stream group's registered configuration to one such group.
func (c *Controller) streamGroupMembers() (map[string]uint32, error) {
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

func raftChange(k membership.Kind) replication.Change {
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

// finishRestore opens a restored cluster once it has its voters, if this node leads the metadata group.
func (c *Controller) finishRestore(ctx context.Context) {
	row, restoring := c.meta.Get(cluster.RestoredKey)
	if !restoring || !c.meta.Leading() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	err := c.admitPeers(ctx)
	if err == nil && c.view.FewestVoters() >= c.cfg.ExpectedVoters() {
		err = c.meta.Write(ctx, []record.MetaCond{{Key: row.Key, Version: row.Version}}, []record.MetaWrite{{Key: row.Key}})
		if err == nil {
			c.log.Info("the restored cluster is open", zap.ByteString("source", row.Value))
		}
	}
	if err != nil {
		c.log.Debug("cannot open the restored cluster yet", zap.Error(err))
	}
}

// admitPeers registers the nodes of --peers. Without gossip, only a registered node can announce its replicas.
func (c *Controller) admitPeers(ctx context.Context) error {
	for id, addr := range c.cfg.FixedPeers {
		key := replication.NodeKey(id)
		if _, registered := c.meta.Get(key); registered || id == c.cfg.NodeID {
			continue
		}
		value, err := json.Marshal(replication.NodeRow{ID: id, Raft: addr})
		if err == nil {
			err = c.meta.Write(ctx, []record.MetaCond{{Key: key}}, []record.MetaWrite{{Key: key, Value: value}})
		}
		if err != nil && !errors.Is(err, record.ErrConflict) {
			return err
		}
	}
	return nil
}
