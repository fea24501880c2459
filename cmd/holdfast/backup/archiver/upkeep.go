package archiver

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

const (
	// upkeepRetry is the longest pause after a listing or a deletion has failed.
	upkeepRetry = 10 * time.Minute
	// baseCheckEvery is how soon the archiver notices that somebody has emptied the archive.
	baseCheckEvery = time.Minute
)

// upkeep is the state of the task that lists the archive once per base period, checks it, and prunes it. In between,
// the task checks only that the current bases exist.
type upkeep struct {
	result            chan error // nil unless the task runs
	due, baseCheckDue time.Time
}

func (a *archiver) tendUpkeep(ctx context.Context) {
	u := &a.upkeep
	select {
	case err := <-u.result:
		u.result = nil
		if chain.IsLoss(err) {
			a.monitor.line("Warning: beginning a new chain with new bases, because %v", err)
			a.beginChain(a.tip.Cut.Cluster)
			return
		}
		if err != nil {
			a.monitor.warn("cannot check and prune the archive: " + err.Error())
			u.due = time.Now().Add(min(time.Until(u.due), upkeepRetry))
		}
	default:
	}
	now := time.Now()
	if u.result != nil || (now.Before(u.due) && now.Before(u.baseCheckDue)) {
		return
	}
	result, tip, tipID := make(chan error, 1), a.tip, a.tipID
	u.result, u.baseCheckDue = result, now.Add(baseCheckEvery)
	if now.Before(u.due) {
		a.background.Go(func() { result <- a.archive.CheckBases(ctx, tip) })
		return
	}
	u.due = now.Add(a.BaseEvery)
	a.background.Go(func() { result <- a.checkAndPrune(ctx, tip, tipID) })
}

// checkAndPrune runs in the background.
func (a *archiver) checkAndPrune(ctx context.Context, tip *chain.Segment, tipID string) error {
	catalog, err := a.archive.Catalog(ctx, tip.Cut.Cluster)
	if err == nil {
		err = catalog.CheckComplete(tip, tipID)
	}
	if err != nil {
		return err
	}
	deleted, err := catalog.Prune(ctx, tipID, a.Keep)
	if deleted > 0 {
		a.monitor.line("Deleted %d objects that are no longer needed (--keep).", deleted)
	}
	if errors.Is(err, objectstore.ErrKept) { // an earlier retry would not help
		a.monitor.line("Warning: %v", err)
		return nil
	}
	return err
}
