package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// Notes lists what an operator should know about recovery, clocks and voters, although nothing is broken.
func (v *View) Notes() []string {
	return slices.Concat(v.recoveryNotes(), v.clockNotes(), v.voterNotes())
}

// recoveryNotes reports the groups that wait for voters after a crash, and the elections held without them.
func (v *View) recoveryNotes() []string {
	var notes []string
	for _, g := range v.Host.Groups() {
		if w, ok := g.RecoveryWait(); ok {
			notes = append(notes, describeRecoveryWait(g.ID(), w))
		}
		if e := g.ForcedElection(); e != nil {
			notes = append(notes, describeForcedElection(g.ID(), e))
		}
	}
	return notes
}

func describeRecoveryWait(group uint32, w transport.TailWait) string {
	awaited := "to hear from " + strings.Join(w.Unheard, ", ")
	if len(w.Unheard) == 0 {
		awaited = "for the election of a node with a more recent log (" + strings.Join(w.Ahead, ", ") + ")"
	}
	limit := fmt.Sprintf("at most %v more", (w.Left + time.Second - 1).Truncate(time.Second))
	if !w.Majority {
		limit = fmt.Sprintf("at most %v once a majority is reachable", w.Left)
	}
	return fmt.Sprintf("group %d: the log may be incomplete after an unclean shutdown; waiting %s, for %s (--recovery-wait)",
		group, awaited, limit)
}

func describeForcedElection(group uint32, e *replication.ForcedElection) string {
	return fmt.Sprintf("group %d: the leader of term %d was elected at %s without %s, after --recovery-wait ran out; "+
		"if the crash corrupted this node's log, the last messages acknowledged before it may be lost",
		group, e.Term, e.At.Format(time.RFC3339), strings.Join(e.Skipped, ", "))
}

// clockNotes say what somebody should know of the clocks, though nothing is broken by it.
func (v *View) clockNotes() []string {
	var notes []string
	round := func(d time.Duration) time.Duration { return d.Abs().Round(time.Second) }
	for _, g := range v.Host.Groups() {
		h := g.Clock().Health()
		note := func(format string, args ...any) {
			notes = append(notes, fmt.Sprintf("group %d: ", g.ID())+fmt.Sprintf(format, args...))
		}
		lag := time.Duration(h.Median - h.Now)
		switch {
		case h.Behind:
			note("its clock is %v behind the wall clocks; it will be corrected in %v, "+
				"or now by holdfast cluster accept-clock",
				round(lag), round(h.AcceptIn))
		case h.Ahead:
			note("its clock is %v ahead of the wall clocks; it is never set back", round(lag))
		}
		if h.AgeWait > 0 {
			note("expiry by age is paused for %v, or until holdfast cluster accept-clock confirms the wall clocks",
				round(h.AgeWait))
		}
		if h.WallOff && g.ID() == replication.Metadata {
			notes = append(notes, "the wall clock of this node differs from those of the other nodes")
		}
	}
	return notes
}

// voterNotes warns of a cluster in which no voter may fail, or whose last node adds no fault tolerance.
func (v *View) voterNotes() []string {
	nodes, voters := len(v.Host.Group(replication.Metadata).Status().Members), v.Voters(replication.Metadata)
	switch {
	case nodes >= 2 && voters <= 2:
		return []string{fmt.Sprintf("voters: %d of %d nodes; no voter may fail until there are three", voters, nodes)}
	case nodes == voters+1 && nodes%2 == 0 && nodes < v.cfg.MaxVoters:
		return []string{fmt.Sprintf("voters: %d of %d nodes; %d may fail", voters, nodes, (voters-1)/2)}
	}
	return nil
}

// DescribeDamage says what is wrong with a replica, which file it is, and what happens next.
func DescribeDamage(d *replication.Damage) string {
	text := fmt.Sprintf("group %d is corrupt on this node, file %s: %s", d.Group, d.File, d.Reason)
	if d.Aside != "" {
		text += "; the corrupt files are quarantined in " + d.Aside + ", and a new replica is being filled"
	}
	if d.Waits != "" {
		text += "; " + d.Waits
	}
	return text
}
