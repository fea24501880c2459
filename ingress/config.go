package ingress

import (
	"cmp"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// Defaults of Config.
const (
	DefaultQueueBytes = 64 << 20
	DefaultHoldFor    = 4 * time.Second
	DefaultHoldMax    = 1024
)

func setDefaults(c *ports.Config) error {
	if c.Node == "" {
		return fmt.Errorf("ingress: Node is empty; it must be the node id")
	}
	if c.Logger == nil {
		return fmt.Errorf("ingress: Logger is nil; it must be set")
	}
	c.QueueBytes = cmp.Or(c.QueueBytes, DefaultQueueBytes)
	c.HoldFor = cmp.Or(c.HoldFor, DefaultHoldFor)
	c.HoldMax = cmp.Or(c.HoldMax, DefaultHoldMax)
	if c.MinAck == jsapi.LevelUnset {
		c.MinAck = jsapi.LevelNone
	}
	c.Plan.Timeout = cmp.Or(c.Plan.Timeout, plan.DefaultTimeout)
	return nil
}
