package backup

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/node/verify"
	"github.com/holdfast-mq/holdfast/replication"
)

// differenceWarnings names the replicas of a capture that are known to differ from the others.
func (s *Source) differenceWarnings(c *Capture) (warnings []string) {
	outcomes := verify.ReadOutcomes(s.view)
	check := func(group uint32, node string) {
		if outcomes.Differs(group, node) {
			warnings = append(warnings, fmt.Sprintf("the backup has group %d from %s, whose replica differs "+
				"from the others, so it may have wrong or missing data; use a backup from another node", group, node))
		}
	}
	check(replication.Metadata, s.cfg.NodeID)
	for _, taken := range c.orderedCheckpoints() {
		check(taken.group, taken.node)
	}
	return warnings
}
