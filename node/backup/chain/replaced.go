package chain

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

// Nodes that have all lost their data start an empty cluster, and cannot tell that from a first start. The archive can,
// because it has the folder of their previous cluster. A marker keeps that finding until an operator accepts the new
// cluster.

func markerOf(cluster string) string { return cluster + "/replaces" }

// MarkReplacement records that a cluster has taken the place of an unrelated one.
func (a *Archive) MarkReplacement(ctx context.Context, cluster, previous string) error {
	return a.store.Put(ctx, markerOf(cluster), []byte(previous))
}

// Replaced returns the cluster that MarkReplacement has recorded, or "".
func (a *Archive) Replaced(ctx context.Context, cluster string) (string, error) {
	previous, err := a.store.Get(ctx, markerOf(cluster))
	if errors.Is(err, objectstore.ErrMissing) {
		return "", nil
	}
	return string(previous), err
}

// AcceptReplacement undoes MarkReplacement.
func (a *Archive) AcceptReplacement(ctx context.Context, cluster string) error {
	return a.store.Delete(ctx, markerOf(cluster))
}

// NewestWithNodes returns the cluster that has last had any of these node IDs, or "". It skips folders that it cannot read.
func (a *Archive) NewestWithNodes(ctx context.Context, nodes []string) (cluster string, _ error) {
	catalogs, err := a.list(ctx, "")
	if err != nil {
		return "", err
	}
	var newest time.Time
	for _, catalog := range catalogs {
		link, tip, err := catalog.Newest(ctx)
		if err != nil && !IsLoss(err) && !errors.Is(err, ErrNewer) {
			return "", err
		}
		if err != nil || link == nil || link.Time.Before(newest) {
			continue
		}
		if slices.ContainsFunc(tip.Cut.Nodes, func(id string) bool { return slices.Contains(nodes, id) }) {
			cluster, newest = catalog.Cluster, link.Time
		}
	}
	return cluster, nil
}
