package archiver

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
)

// The folder of a cluster that this one was restored from expires once it has had no new object for --keep. The source of a
// restore drill still runs, and the dates of its objects may be wrong, so the archiver also watches the folder itself.

// minWatched is how long a folder must be seen unchanged. The archiver of an idle cluster writes several times in that
// period.
const minWatched = 5 * idleEvery

// errUndecided asks for another run of the pruning, before the next base period.
var errUndecided = errors.New("a predecessor's folder has not been watched for long enough")

// predecessors has the watched folders, by their clusters. Only the task that prunes uses it.
type predecessors map[string]watchedFolder

// A watchedFolder has had no object beyond its catalog since a cluster time.
type watchedFolder struct {
	catalog *chain.Catalog
	since   time.Time
}

// watch returns for how long a folder has been seen without a new object.
func (p predecessors) watch(catalog *chain.Catalog, now time.Time) time.Duration {
	if seen, ok := p[catalog.Cluster]; !ok || catalog.HasObjectsBeyond(seen.catalog) {
		p[catalog.Cluster] = watchedFolder{catalog, now}
	}
	return now.Sub(p[catalog.Cluster].since)
}

// expirePredecessors waits until the cluster's own archive reaches back for --keep, so that a restore can be repeated from
// another moment in that time.
func (a *archiver) expirePredecessors(ctx context.Context, own *chain.Catalog, tip *chain.Segment, p predecessors) error {
	horizon := tip.Cut.Ended.Add(-a.Keep)
	isRestorable := tip.Obstacle() == nil
	if !isRestorable || own.Period().From.After(horizon) {
		return nil
	}
	var undecided error
	for _, cluster := range tip.Cut.Predecessors {
		if cluster == "" || cluster == own.Cluster || strings.ContainsAny(cluster, "/.") {
			continue
		}
		catalog, err := a.archive.Catalog(ctx, cluster)
		if errors.Is(err, chain.ErrNewer) || (err == nil && catalog.Objects == 0) {
			continue
		}
		if err != nil {
			return err
		}
		watched := p.watch(catalog, tip.Cut.ClusterTime())
		switch {
		case catalog.Period().To.After(horizon) && watched < a.Keep:
		case watched < minWatched:
			undecided = errUndecided
		default:
			delete(p, cluster)
			if err := a.deletePredecessor(ctx, catalog, horizon); err != nil {
				return err
			}
		}
	}
	return undecided
}

func (a *archiver) deletePredecessor(ctx context.Context, catalog *chain.Catalog, horizon time.Time) error {
	deleted, err := catalog.DeleteAll(ctx, horizon)
	if deleted > 0 {
		a.monitor.Line("Deleted %d objects of cluster %s, which this cluster was restored from (--keep).",
			deleted, catalog.Cluster)
	}
	return a.warnOfKept(err)
}
