package metrics

import (
	"strconv"

	"github.com/holdfast-mq/holdfast/node/verify"
)

// collectVerifications covers every group of the cluster, so that a difference stays visible while its node is down.
func (c collector) collectVerifications(e emitter) {
	outcomes := verify.ReadOutcomes(c.View)
	for _, group := range c.View.Layout().AllGroups() {
		e, outcome := e.withLabels("group", strconv.FormatUint(uint64(group), 10)), outcomes[group]
		e.gauge("replicas_differing", "Replicas that differed from the others when they were last compared.",
			float64(len(outcome.Differing)))
		e.gauge("verify_last_complete_timestamp_seconds", "When all replicas were last compared; 0 if they never were.",
			float64(max(outcome.Complete.Unix(), 0)))
	}
}
