package node

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// recoveryNotes reports the groups that wait for voters after a crash, and the elections held without them.
func (n *Node) recoveryNotes() []string {
	var notes []string
	for _, g := range n.host.Groups() {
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
