package consumer

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// implausiblyShort is above any usual number of seconds or milliseconds that is read as nanoseconds.
const implausiblyShort = 5 * time.Millisecond

// UnitWarnings describes the durations of a configuration that were probably given in another unit. JetStream accepts them.
func UnitWarnings(cfg *jsapi.ConsumerConfig) (warnings []string) {
	check := func(key string, d time.Duration) {
		if d > 0 && d < implausiblyShort {
			warnings = append(warnings, fmt.Sprintf(
				"%s is only %v, because JSON gives it in nanoseconds: 30 seconds are %d.", key, d, 30*time.Second))
		}
	}
	if len(cfg.BackOff) > 0 { // its first entry replaces ack_wait
		check("backoff", cfg.BackOff[0])
	} else {
		check("ack_wait", cfg.AckWait)
	}
	check("inactive_threshold", cfg.InactiveThreshold)
	return warnings
}

// logUnitWarnings is called when a configuration has been stored.
func (c *consumer) logUnitWarnings() {
	for _, warning := range UnitWarnings(c.cfg) {
		c.set.scheduler.Log.Warn("a consumer has an implausibly short duration", zap.String("account", c.set.Row.Account),
			zap.String("stream", c.set.Row.Name), zap.String("consumer", c.cfg.Name), zap.String("warning", warning))
	}
}
