package consumer

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// keyMaxRunning is the libraries' name for max_ack_pending.
const keyMaxRunning = "max_running"

// replacedLimits warns of each limit of a service that a change for the whole queue replaces. A limit that the service
// shares with the queue's other jobs is not its own, so raising both from 10 to 50 causes no warning.
func (st *Set) replacedLimits(old, changed *jsapi.ConsumerConfig) (warnings []string) {
	for _, key := range []string{
		keyMaxRunning, jsapi.MetaRate, jsapi.MetaBurst,
		jsapi.MetaTenantMaxRunning, jsapi.MetaTenantRate, jsapi.MetaTenantBurst,
	} {
		before, after := limitOf(old, key), limitOf(changed, key)
		if before == "" || before == after || st.isQueueLimit(key, before) {
			continue
		}
		warnings = append(warnings, fmt.Sprintf("The setting for the whole queue has changed %s of the service %q from %s "+
			"to %s. To keep the service's own limit, configure the service after the queue.",
			key, old.Name, before, cmp.Or(after, "none")))
	}
	return warnings
}

// isQueueLimit reports whether a consumer that is not a service has a limit with this value.
func (st *Set) isQueueLimit(key, value string) bool {
	for _, c := range st.consumers {
		if !c.gone && !c.cfg.IsService() && limitOf(c.cfg, key) == value {
			return true
		}
	}
	return false
}

// limitOf returns "" for no limit.
func limitOf(cfg *jsapi.ConsumerConfig, key string) string {
	switch {
	case key != keyMaxRunning:
		return cfg.Metadata[key]
	case cfg.MaxAckPending > 0:
		return strconv.Itoa(cfg.MaxAckPending)
	}
	return ""
}
