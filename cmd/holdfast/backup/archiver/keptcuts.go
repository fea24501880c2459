package archiver

import (
	"context"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/replication"
)

// keptCuts returns the cuts that the cluster has kept on both sides of each change of its layout, unless a new cut simply
// continues the tip. Without them, no moment between the two would be restorable.
func (a *archiver) keptCuts(ctx context.Context, newest *shipping.Cut) ([]*shipping.Cut, error) {
	tip := a.latest()
	continues := tip.Cut.HasLayoutOf(newest) && entriesLeft(tip) == 0
	if continues || a.tipID == "" {
		return nil, nil
	}
	request := &shipping.Request{Cluster: newest.Cluster, After: tip.Tracks[replication.Metadata].Last}
	return a.nodes.current.keptCuts(ctx, request)
}

// isBetween reports whether a kept cut lies between the tip and the newest cut, so that the cluster can serve its entries.
func (a *archiver) isBetween(kept, newest *shipping.Cut) bool {
	tip := a.latest()
	for group, position := range kept.Groups {
		stored := tip.Tracks[group].Last.Index
		served := max(newest.Groups[group].Index, stored) // the group may be retired, or have no leader
		if position.Index != 0 && (position.Index < stored || position.Index > served) {
			return false
		}
	}
	return !kept.ClusterTime().Before(tip.Cut.ClusterTime()) && kept.ClusterTime().Before(newest.ClusterTime())
}
