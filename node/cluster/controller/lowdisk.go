package controller

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
)

// evacuatePause is the least time between two attempts to move a group off a low disk. A target may fail to take the
// leadership or return it, and each attempt holds up the group's requests.
const evacuatePause = 5 * time.Second

// leaveLowDisk transfers the groups that this node leads while it is low on disk space. That includes the metadata group,
// whose leader admits new streams. The targets have reported free space, so nothing moves when all nodes are low.
func (c *Controller) leaveLowDisk(ctx context.Context) {
	if low, _ := c.transfers.LowDisk(c.cfg.NodeID); !low {
		clear(c.evacuated)
		return
	}
	for _, g := range slices.Backward(c.host.Groups()) {
		last := c.evacuated[g.ID()]
		if g.Term() == nil || time.Since(last.at) < evacuatePause {
			continue
		}
		targets := c.successorsWithSpace(ctx, g)
		if len(targets) == 0 {
			continue
		}
		to := targets[(slices.Index(targets, last.to)+1)%len(targets)]
		c.log.Info("low disk space; transferring leadership", zap.Uint32("group", g.ID()), zap.String("to", to))
		c.transfers.TryTransfer(ctx, g, to)
		c.evacuated[g.ID()] = sentGroup{to, time.Now()}
	}
}

// successorsWithSpace returns the healthy voters that can serve a group and have reported free disk space.
func (c *Controller) successorsWithSpace(ctx context.Context, g *replication.Group) []string {
	st := g.Status()
	members := cluster.ReplicaStates(g, st.Members, st.LastLog)
	return c.transfers.AttachedAmong(ctx, slices.DeleteFunc(c.transfers.PreferredSuccessors(g), func(id string) bool {
		low, known := c.transfers.LowDisk(id)
		return low || !known || c.view.Leaving(id) || !healthyVoter(c.cfg.MembershipRules(), members, id)
	}))
}
