package archiver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

const (
	// checkEvery is how soon the archiver notices a missing or overwritten object.
	checkEvery = time.Minute
	// checkRetry and pruneRetry are the longest pauses after a failure.
	checkRetry = 10 * time.Second
	pruneRetry = 10 * time.Minute
)

// upkeep is the state of two background tasks. One checks that the archive has every object that its tip needs. The other
// prunes the archive once per base period, which can take long.
type upkeep struct {
	check        task
	prune        task
	predecessors predecessors
}

// A task runs in the background when it is due, and never twice at once.
type task struct {
	result     chan error // nil unless it runs
	began, due time.Time
}

func (t *task) isDue() bool { return t.result == nil && !time.Now().Before(t.due) }

// collect returns the result of a task that has ended, without waiting.
func (t *task) collect() (ended bool, err error) {
	select {
	case err = <-t.result:
		t.result = nil
		return true, err
	default:
		return false, nil
	}
}

func (t *task) retryWithin(pause time.Duration) {
	t.due = time.Now().Add(min(time.Until(t.due), pause))
}

func (a *archiver) start(t *task, every time.Duration, run func() error) {
	result := make(chan error, 1)
	*t = task{result: result, began: time.Now(), due: time.Now().Add(every)}
	a.background.Go(func() { result <- run() })
}

func (a *archiver) tendUpkeep(ctx context.Context) {
	u, tip, tipID := &a.upkeep, a.tip, a.tipID
	if loss := a.collectUpkeep(); loss != nil {
		a.beginChain(tip.Cut.Cluster)
		a.noteLoss(loss)
		return
	}
	// Pruning begins between two checks, so that it deletes nothing that the tip of a running check needs.
	if u.check.result == nil && u.prune.isDue() {
		if u.predecessors == nil {
			u.predecessors = make(predecessors)
		}
		watched := u.predecessors
		a.start(&u.prune, a.BaseEvery, func() error { return a.prune(ctx, tip, tipID, watched) })
	}
	if u.check.isDue() {
		a.start(&u.check, checkEvery, func() error { return a.archive.CheckComplete(ctx, tip, tipID) })
	}
}

// collectUpkeep takes the results of the tasks, and returns the loss of an object that either has found.
func (a *archiver) collectUpkeep() (loss error) {
	u := &a.upkeep
	switch ended, err := u.check.collect(); {
	case chain.IsLoss(err):
		return err
	case err != nil:
		a.monitor.noteCheck(u.check.began, fmt.Errorf("cannot check the archive: %w", err))
		u.check.retryWithin(checkRetry)
	case ended:
		a.monitor.noteCheck(u.check.began, nil)
	}
	switch _, err := u.prune.collect(); {
	case chain.IsLoss(err):
		return err
	case errors.Is(err, errUndecided):
		u.prune.retryWithin(pruneRetry)
	case err != nil:
		a.monitor.Warn("cannot prune the archive: " + err.Error())
		u.prune.retryWithin(pruneRetry)
	}
	return nil
}

// prune runs in the background.
func (a *archiver) prune(ctx context.Context, tip *chain.Segment, tipID string, watched predecessors) error {
	catalog, err := a.archive.Catalog(ctx, tip.Cut.Cluster)
	if err != nil {
		return err
	}
	deleted, err := catalog.Prune(ctx, tipID, a.Keep)
	if deleted > 0 {
		a.monitor.Line("Deleted %d objects that are no longer needed (--keep).", deleted)
	}
	if err := a.warnOfKept(err); err != nil {
		return err
	}
	return a.expirePredecessors(ctx, catalog, tip, watched)
}

// warnOfKept turns the error for locked objects into a warning, because an earlier retry would not help.
func (a *archiver) warnOfKept(err error) error {
	if errors.Is(err, objectstore.ErrKept) {
		a.monitor.Line("Warning: %v", err)
		return nil
	}
	return err
}
