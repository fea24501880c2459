package metrics

import (
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
)

// collectCopies sends the state of a group's copies and moves, if this node leads it.
func (c collector) collectCopies(e emitter, g *replication.Group) {
	if g.Term() == nil {
		return
	}
	layout := c.View.Layout()
	st := g.Status()
	rules := c.Settings.MembershipRules()
	missing := layout.WantedCopies(g.ID())
	for _, m := range cluster.ReplicaStates(g, st.Members, st.LastLog) {
		if m.Voter && !m.Offline(rules) {
			missing--
		}
	}
	row := layout.Placement(g.ID())
	var age time.Duration
	for _, move := range row.Moves {
		age = max(age, time.Since(move.Since))
	}
	for _, move := range c.View.MoveRows() {
		if move.From == g.ID() {
			age = max(age, time.Since(time.Unix(0, move.Began)))
		}
	}
	e.gauge("group_missing_copies", "Voters that the group lacks, or that do not reply.", float64(max(missing, 0)))
	e.gauge("group_move_age_seconds", "Age of the group's oldest replica move or stream move; 0 without one.", age.Seconds())
	e.gauge("group_move_waiting", "Whether a copy that the group needs cannot be made.", boolValue(row.Waiting != ""))
}
