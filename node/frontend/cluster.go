package frontend

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
)

// clusterPort implements ports.Cluster, which describes the methods.
type clusterPort struct {
	layoutAdapter
	*groupInfo

	front     *Frontend
	announcer *cluster.Announcer
}

func (c *clusterPort) Now() int64                    { return c.front.node.Clocks.Now() }
func (c *clusterPort) AgesTrusted(group uint32) bool { return c.front.node.Clocks.AgesTrusted(group) }
func (c *clusterPort) Open() bool                    { return c.front.node.Open() }
func (c *clusterPort) GroupsOpening() bool           { return c.front.view.GroupsOpening() }
func (c *clusterPort) FeatureLevel() int             { return c.front.view.Level() }
func (c *clusterPort) FeatureLevelHold() string      { return c.front.view.LevelHold() }
func (c *clusterPort) GroupFull(group uint32) bool   { return c.announcer.GroupFull(group) }
func (c *clusterPort) DiskSpare() int64              { return c.front.node.DiskSpare() }
func (c *clusterPort) ArchiverBehind() bool          { return c.front.view.Host.ArchiverBehind() }
func (c *clusterPort) RepliesWithoutLeader() bool    { return c.front.routes.RepliesWithoutLeader() }
func (c *clusterPort) Resign(group uint32)           { c.front.Transfers.resignGroup(group) }

// Voters does not count the extra voter of a replica that is moving.
func (c *clusterPort) Voters(group uint32) int {
	view := c.front.view
	if copies := view.Layout().Copies; copies > 0 && group != replication.Metadata {
		return min(view.Voters(group), copies)
	}
	return view.Voters(group)
}

func (c *clusterPort) ReadIndex(ctx context.Context, group uint32) error {
	return c.front.view.ReadIndex(ctx, group)
}

func (c *clusterPort) StepDown(ctx context.Context, group uint32, to string) error {
	return c.front.Transfers.stepDown(ctx, group, to)
}

func (c *clusterPort) ForTerm(cfg ports.Config) ports.Config {
	return c.front.cfg.SizeBuffers(cfg, c.front.Hub.MaxPayload(), c.front.view.Layout().Wanted)
}

func (c *clusterPort) TurnObserver(group uint32) func(time.Duration) {
	return c.front.node.TurnObserver(group)
}

func (c *clusterPort) ObservePublish(level jsapi.AckLevel, took time.Duration) {
	c.front.node.ObservePublish(level, took)
}
