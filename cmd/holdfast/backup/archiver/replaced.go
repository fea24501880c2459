package archiver

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

// acceptanceEvery is how often the archiver of a cluster that has replaced another checks whether that has been accepted.
const acceptanceEvery = 10 * time.Second

// findReplaced returns the unrelated cluster whose place the cluster of a cut has taken, or "". It decides that once,
// while the cluster has no segment, by the cluster that this process has archived so far, or else by the node IDs.
func (a *archiver) findReplaced(ctx context.Context, cut *shipping.Cut, isNew bool) (previous string, err error) {
	switch {
	case cut.IsRestored || len(cut.Nodes) == 0: // a node of release 0.9.0 reports neither
		return "", nil
	case !isNew:
		return a.archive.Replaced(ctx, cut.Cluster)
	case a.tipID != "":
		previous = a.tip.Cut.Cluster
	default:
		previous, err = a.archive.NewestWithNodes(ctx, cut.Nodes)
	}
	if previous == "" || err != nil {
		return "", err
	}
	return previous, a.archive.MarkReplacement(ctx, cut.Cluster, previous)
}

// checkAcceptance ends the alert of a replaced cluster after "holdfast archive accept".
func (a *archiver) checkAcceptance(ctx context.Context) {
	if a.monitor.checkReplacement() == nil || time.Since(a.acceptanceChecked) < min(acceptanceEvery, 10*a.Interval) {
		return
	}
	a.acceptanceChecked = time.Now()
	if previous, err := a.archive.Replaced(ctx, a.tip.Cut.Cluster); err == nil && previous == "" { // else it asks again
		a.monitor.noteReplacement(a.tip.Cut.Cluster, "")
		a.monitor.Line("Cluster %s has been accepted.", a.tip.Cut.Cluster)
	}
}
