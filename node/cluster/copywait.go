package cluster

import (
	"fmt"
	"time"
)

// leaderReportWait is how long a new node waits for a report from a group's leader. It covers an election.
const leaderReportWait = 5 * time.Second

// A CopyWait decides, census by census, whether a new node must stay unready. Its zero value is ready for use.
type CopyWait struct {
	unreportedSince map[uint32]time.Time
}

// Reason returns why the node must wait, or "". Only a group's leader knows whether a copy is missing, and it may miss a
// census or be replaced. So a group without a report counts as lacking a copy, until its lack of a leader seems permanent.
func (w *CopyWait) Reason(c *Census, id string, now time.Time) string {
	why, unreported := c.Lacking(id), make(map[uint32]time.Time)
	for _, group := range c.servingGroups()[1:] {
		if c.layout.Uniform(group) || c.survey.Leader(group) != "" {
			continue
		}
		since, known := w.unreportedSince[group]
		if !known {
			since = now
		}
		unreported[group] = since
		if why == "" && now.Sub(since) < leaderReportWait {
			why = fmt.Sprintf("group %d has no reachable leader, and may lack a copy", group)
		}
	}
	w.unreportedSince = unreported
	return why
}
