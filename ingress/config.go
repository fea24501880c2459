package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Config is the configuration of a Server. Node and Logger must be set; other zero fields take the defaults. The fields
// are described in internal/ports/config.go.
type Config = ports.Config

// Defaults of Config.
const (
	DefaultQueueBytes = 64 << 20
	DefaultHoldFor    = 4 * time.Second
	DefaultHoldMax    = 1024
)

// DefaultLimboMax is how many publishes may wait for the reply "outcome unknown".
const DefaultLimboMax = engine.LimboMax

func setDefaults(c *Config) error {
	if c.Node == "" {
		return fmt.Errorf("ingress: Node is empty; it must be the node id")
	}
	if c.Logger == nil {
		return fmt.Errorf("ingress: Logger is nil; it must be set")
	}
	if c.CollectWorkers != nil && c.Subscribed == nil {
		return errors.New("ingress: Subscribed is nil; CollectWorkers requires it")
	}
	c.QueueBytes = cmp.Or(c.QueueBytes, DefaultQueueBytes)
	c.HoldFor = cmp.Or(c.HoldFor, DefaultHoldFor)
	c.HoldMax = cmp.Or(c.HoldMax, DefaultHoldMax)
	c.Groups = cmp.Or(c.Groups, 1)
	if c.Layout == nil {
		fixed := new(Layout)
		for i := range c.Groups {
			fixed.Groups = append(fixed.Groups, i+1)
		}
		fixed.Open = fixed.Groups
		c.Layout = func() *Layout { return fixed }
	}
	if full := c.Full; c.GroupFull == nil {
		c.GroupFull = func(uint32) bool { return full != nil && full() }
	}
	if c.MinAck == jsapi.LevelUnset {
		c.MinAck = jsapi.LevelNone
	}
	c.Plan.Timeout = cmp.Or(c.Plan.Timeout, plan.DefaultTimeout)
	setCallbackDefaults(c)
	return nil
}

// setCallbackDefaults sets the callbacks for which nil means a fixed result, so that the parts of a Server can call them
// without a check. For the others, nil turns a feature off.
func setCallbackDefaults(c *Config) {
	if c.AgesTrusted == nil {
		c.AgesTrusted = func(uint32) bool { return true }
	}
	if c.Now == nil {
		c.Now = func() int64 { return time.Now().UnixNano() }
	}
	if c.Open == nil {
		c.Open = func() bool { return true }
	}
	if c.GroupsOpening == nil {
		c.GroupsOpening = func() bool { return false }
	}
	if c.PeerAPIStats == nil {
		c.PeerAPIStats = func(context.Context, string) jsapi.APIStats { return jsapi.APIStats{} }
	}
	if c.Cluster == nil {
		c.Cluster = func(uint32) *jsapi.ClusterInfo { return &jsapi.ClusterInfo{Leader: c.Node} }
	}
	if c.CheckSubject == nil {
		c.CheckSubject = func(string) error { return nil }
	}
	if c.Imported == nil {
		c.Imported = func(_, _ string) bool { return false }
	}
	if c.BehindUplink == nil {
		c.BehindUplink = func(_, _ string) bool { return false }
	}
	if c.Detached == nil {
		c.Detached = func(string) bool { return false }
	}
}
