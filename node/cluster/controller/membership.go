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

	"github.com/holdfast-mq/holdfast/node/cluster"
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
		s = c.surveyAndUpdateNodes(ctx, nodes)
		err = c.updateDesired(ctx, nodes)
		if err != nil && ctx.Err() == nil {
			c.log.Warn("cannot update the desired membership; retrying", zap.Error(err))
		}
		if err := c.placer.runRound(ctx, nodes, s); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot update the placement of the groups; retrying", zap.Error(err))
		}
	} else {
		c.leadingSince = time.Time{}
		c.placer.reset()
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

// reconfigureGroup makes the next configuration change of a group, if this node leads it. In a group with voters of its
// own, a promotion and the removal of the replaced voter follow each other at once: until then, the loss of one zone
// could leave it without a majority.
func (c *Controller) reconfigureGroup(ctx context.Context, g *replication.Group) {
	for c.changeGroup(ctx, g) == membership.Promote {
		if g.ID() == replication.Metadata || c.view.Layout().Uniform(g.ID()) {
			return
		}
		c.balancer.since[g.ID()] = time.Now() // a replica that was just created cannot take over yet
	}
}

// changeGroup makes one change of a group that this node leads, and returns its kind if it succeeded.
func (c *Controller) changeGroup(ctx context.Context, g *replication.Group) membership.Kind {
	if t := g.Term(); t == nil || t.Check() != nil {
		return membership.None
	}
	st := g.Status()
	layout := c.view.Layout()
	rules := c.cfg.MembershipRules()
	v, ok := c.observeGroup(g, &st, layout)
	if !ok {
		return membership.None
	}
	placed := g.ID() != replication.Metadata && !layout.Uniform(g.ID())
	step := membership.Step
	if placed {
		step = membership.StepPlaced
	}
	next := step(rules, v)
	// A new leader sends snapshots from the start. A leader that is being replaced therefore transfers before its
	// replacement is added, or else after the copy.
	installing := placed && slices.ContainsFunc(v.Members, func(m membership.Member) bool { return m.Installing })
	addsReplica := placed && next.Kind == membership.AddFollower
	if !installing && (next.Kind == membership.None || addsReplica) {
		c.transferIfReplaced(ctx, g, v, layout.Placement(g.ID()).Leader)
	}
	if next.Kind == membership.None {
		why := withoutDigits(next.Reason)
		if why != c.reasons[g.ID()] && why != "" {
			c.log.Info("membership change is waiting", zap.Uint32("group", g.ID()), zap.String("reason", next.Reason))
		}
		c.reasons[g.ID()] = why
	}
	if next.Kind == membership.None || g.Term() == nil {
		return membership.None
	}
	c.log.Info("membership change", zap.Uint32("group", g.ID()), zap.Stringer("change", next.Kind),
		zap.String("replica", next.Server), zap.String("reason", next.Reason))
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	if err := g.Configure(ctx, raftChange(next.Kind), next.Server, st.Configured); err != nil {
		c.log.Warn("membership change failed; retrying", zap.Uint32("group", g.ID()),
			zap.String("replica", next.Server), zap.Error(err))
		return membership.None
	}
	return next.Kind
}

// observeGroup returns the input of Step for a group that this node leads, and whether it is complete.
func (c *Controller) observeGroup(
	g *replication.Group, st *replication.Status, layout *cluster.Layout,
) (membership.View, bool) {
	v := membership.View{
		Leader: c.cfg.NodeID, Desired: layout.Desired(g.ID()), Replicas: make(map[string]string),
		Members: cluster.ReplicaStates(g, st.Members, st.LastLog),
	}
	if len(v.Desired.Voters) == 0 {
		return v, false // there is no desired membership yet, or the group is retired
	}
	for _, id := range slices.Concat(v.Desired.Voters, v.Desired.Followers) {
		v.Replicas[id] = c.view.Replica(id, g.ID())
	}
	if g.ID() != replication.Metadata {
		// Few entries may hold all the data of a group, and the old replica is deleted after the promotion.
		for i := range v.Members {
			m := &v.Members[i]
			m.Joining = layout.Placed && !m.Voter && st.LastLog-m.Behind < st.Configured
		}
		return v, true
	}
	// A node that finishes an interrupted bootstrap gives the stream groups the members of the metadata group. Those must
	// still be the initial voters, or two replicas of a group could start with different first entries.
	if c.host.ClusterID() == "" {
		return v, false
	}
	if !c.leadingSince.IsZero() {
		v.Leads = time.Since(c.leadingSince)
	}
	var err error
	// A graceful shutdown closes the store before it stops the controller.
	v.Elsewhere, err = c.streamGroupMembers(layout)
	if err != nil && !errors.Is(err, record.ErrClosed) {
		c.log.Warn("membership change is waiting: cannot read the members of the groups", zap.Error(err))
	}
	return v, err == nil
}

// transferIfReplaced transfers a group whose leader is to lose its vote, if possible to the preferred leader.
func (c *Controller) transferIfReplaced(ctx context.Context, g *replication.Group, v membership.View, preferred string) {
	rules := c.cfg.MembershipRules()
	to := membership.Successor(rules, v)
	if to == "" {
		return
	}
	if healthyVoter(rules, v.Members, preferred) {
		to = preferred
	}
	if routed := c.transfers.PreferredSuccessors(g); len(routed) > 0 && !slices.Contains(routed, to) {
		to = routed[0] // clients cannot reach a leader whose hub is not connected yet
	}
	c.transfers.TryTransfer(ctx, g, to)
}

func healthyVoter(rules membership.Settings, members []membership.Member, node string) bool {
	return slices.ContainsFunc(members, func(m membership.Member) bool {
		return m.Node == node && m.Voter && m.Problem(rules) == ""
	})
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
func (c *Controller) streamGroupMembers(layout *cluster.Layout) (map[string]uint32, error) {
	in := make(map[string]uint32)
	for _, group := range layout.Groups {
		row, _, err := replication.Row[replication.GroupRow](c.host.Meta(), replication.GroupKey(group))
		if err != nil {
			return nil, fmt.Errorf("group %d: %w", group, err)
		}
		for _, m := range row.Members {
			in[m.Node] = group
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
	err := c.view.AdmitPeers(ctx, []string{c.cfg.NodeID})
	if err == nil && c.view.RestoreObstacle() == "" {
		err = c.meta.Write(ctx, []record.MetaCond{{Key: row.Key, Version: row.Version}}, []record.MetaWrite{{Key: row.Key}})
		if err == nil {
			c.log.Info("the restored cluster is open", zap.ByteString("source", row.Value))
		}
	}
	if err != nil {
		c.log.Debug("cannot open the restored cluster yet", zap.Error(err))
	}
}
