package cluster

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/clock"
)

// A clockWarning reports a clock that differs from the others.
type clockWarning struct {
	// problem identifies it while its text changes.
	problem string
	text    string
}

func roundSeconds(d time.Duration) time.Duration { return d.Abs().Round(time.Second) }

// clockWarnings is ClockWarnings with the identity of each.
func (v *View) clockWarnings() []clockWarning {
	var warnings []clockWarning
	for _, g := range v.Host.Groups() {
		h := g.Clock().Health()
		name, lag := fmt.Sprintf("group %d", g.ID()), roundSeconds(time.Duration(h.Median-h.Now))
		switch {
		case !h.Running:
		case (h.Behind || h.Ahead) && !h.Split && g.Term() == nil: // only the leader knows the clock of every voter
		case h.Behind && !h.Split:
			warnings = append(warnings, clockWarning{name + " behind", fmt.Sprintf(
				"%s: its clock is %v behind the wall clocks; it will be corrected in %v, "+
					"or now by holdfast cluster accept-clock",
				name, lag, roundSeconds(h.AcceptIn))})
		case h.Ahead && !h.Split:
			warnings = append(warnings, clockWarning{name + " ahead", fmt.Sprintf(
				"%s: its clock is %v ahead of the wall clocks, so set times and schedules run early; "+
					"if the wall clocks are right, run holdfast cluster accept-clock --backwards", name, lag)})
		case g.ID() == replication.Metadata && h.WallLead.Abs() > clock.DefaultTolerance:
			direction := "ahead of"
			if h.WallLead < 0 {
				direction = "behind"
			}
			warnings = append(warnings, clockWarning{"wall clock", fmt.Sprintf(
				"the wall clock of %s is %v %s the cluster's clock; check its time synchronization",
				v.cfg.NodeID, roundSeconds(h.WallLead), direction)})
		}
	}
	return warnings
}

// ClockWarnings reports a wrong wall clock on this node, and the wrong clocks of the groups that it leads.
func (v *View) ClockWarnings() []string {
	var texts []string
	for _, warning := range v.clockWarnings() {
		texts = append(texts, warning.text)
	}
	return texts
}

// clockNotes reports the clocks that differ from the others, and pauses of expiry by age.
func (v *View) clockNotes() []string {
	notes := v.ClockWarnings()
	for _, g := range v.Host.Groups() {
		if wait := g.Clock().AgeWait(); wait > 0 {
			notes = append(notes, fmt.Sprintf("group %d: expiry by age is paused for %v, "+
				"or until holdfast cluster accept-clock confirms the wall clocks", g.ID(), roundSeconds(wait)))
		}
	}
	return notes
}

const (
	// clockCheck is how often the clocks are checked for the log, and clockReminder how often a warning is repeated.
	clockCheck    = time.Second
	clockReminder = time.Hour
)

// LogWarnings logs each clock warning when it appears, and again while it lasts, until ctx ends.
func (c *Clocks) LogWarnings(ctx context.Context) {
	logged := make(map[string]time.Time)
	task.Every(ctx, clockCheck, func() bool {
		lasting := make(map[string]time.Time)
		for _, warning := range c.view.clockWarnings() {
			at, known := logged[warning.problem]
			if !known || time.Since(at) >= clockReminder {
				at = time.Now()
				c.view.log.Warn("a clock is wrong", zap.String("detail", warning.text))
			}
			lasting[warning.problem] = at
		}
		logged = lasting
		return true
	})
}
