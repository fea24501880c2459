package archiver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

const (
	// retryAfter is the pause before another node is asked.
	retryAfter = 200 * time.Millisecond
	// stopTimeout is how long the last rounds may take after the end of Run's context.
	stopTimeout = 10 * time.Second
)

// Config has the settings of "holdfast archive run".
type Config struct {
	Store objectstore.Store
	// Place is where Store is. It identifies the archiver to the cluster.
	Place string
	// Client has one admin address, or several separated by commas.
	Client                    *operate.Flags
	Interval, BaseEvery, Keep time.Duration
	// Listen is the address for /healthz and /metrics, or empty.
	Listen string
	Log    io.Writer
}

type archiver struct {
	Config
	archive    *chain.Archive
	nodes      *nodes
	monitor    *monitor
	background sync.WaitGroup

	// tip is the last stored segment. At the start of a chain it has only its cluster, and tipID is empty.
	tip   *chain.Segment
	tipID string
	// idle is a later segment that was not stored, because nothing had changed.
	idle *chain.Segment

	progress progress
	gaps     gapWatch
	// acceptanceChecked is when checkAcceptance has last asked the storage.
	acceptanceChecked time.Time

	bases  baseCopier
	upkeep upkeep
}

// Run archives a cluster until ctx ends, and then ships once more. It outlasts every failure, except one that shows at the
// start that its settings are wrong. It fails if the last changes are not in the archive.
func Run(ctx context.Context, cfg Config) error {
	a := &archiver{Config: cfg, archive: chain.New(cfg.Store), monitor: &monitor{Out: cfg.Log}}
	var err error
	a.nodes, err = newNodes(cfg.Client)
	if err != nil {
		return err
	}
	defer a.nodes.close()
	if _, err := cfg.Store.List(ctx, "probe/"); errors.Is(err, objectstore.ErrSetup) {
		return err
	}
	if cfg.Listen != "" {
		stop, err := a.monitor.serve(ctx, cfg.Listen)
		if err != nil {
			return err
		}
		defer stop()
	}
	// A round that the end of ctx interrupted could have stored its segment, and the last round would then fork the chain.
	rounds, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer a.background.Wait()
	defer cancel()
	stopWatching := context.AfterFunc(ctx, func() { time.AfterFunc(stopTimeout, cancel) })
	defer stopWatching()
	for ctx.Err() == nil {
		next := time.Now().Add(a.Interval)
		err := a.round(rounds)
		if errors.Is(err, chain.ErrNewer) {
			return err
		}
		if a.nodes.rejectToken() {
			return shell.Usage(fmt.Errorf("every node rejects the token, so nothing is archived: %w", err))
		}
		if errors.As(err, new(nodeError)) {
			next = time.Now().Add(retryAfter)
		}
		transport.Sleep(ctx, time.Until(next))
	}
	return a.shipLast(rounds)
}

// round ships up to one cut, and starts the background tasks that are due.
func (a *archiver) round(ctx context.Context) error {
	err := a.shipToNewCut(ctx)
	if a.tipID != "" {
		a.tendUpkeep(ctx) // also after a failure, because pruning may free a full bucket
	}
	if err == nil {
		a.tendBases(ctx)
		a.checkAcceptance(ctx)
	} else if errors.As(err, new(nodeError)) {
		a.nodes.useNext()
	}
	a.monitor.noteFailure(err)
	return err
}

// shipLast stores a last segment, even if the cluster is idle, and tries each node once.
func (a *archiver) shipLast(ctx context.Context) (err error) {
	for range a.nodes.addresses {
		err = a.shipToNewCut(ctx)
		if !errors.As(err, new(nodeError)) {
			break
		}
		a.nodes.useNext()
	}
	if err == nil {
		err = a.storeIdle(ctx)
	}
	if err == nil {
		err = a.tip.Obstacle()
	}
	if err != nil {
		return fmt.Errorf("stopped, and the archive lacks the latest changes: %w", err)
	}
	for _, group := range a.tip.LaggingAt(a.tip.Cut.Began) {
		a.monitor.Line("Warning: group %d was slow, so the archive can lack its latest messages with the ack level leader; "+
			"run the archiver again when the group has recovered", group)
	}
	a.monitor.Line("Stopped. The archive ends at %s.", a.tip.Cut.Began.Format(chain.TimeLayout))
	return nil
}

func (a *archiver) shipToNewCut(ctx context.Context) error {
	asked := time.Now()
	cut, err := a.nodes.cut(ctx, a.monitor.age())
	if err != nil {
		return err
	}
	if a.tip == nil || a.tip.Cut.Cluster != cut.Cluster {
		if err := a.resume(ctx, cut); err != nil {
			return err
		}
	}
	last, err := a.ship(ctx, cut)
	if err != nil {
		return err
	}
	if len(last.Leaderless()) > 0 { // perhaps only this node cannot reach the leader
		a.nodes.useNext()
	}
	for _, group := range last.Leaderless() {
		if asOf := last.Tracks[group].AsOf; cut.Began.Sub(asOf) >= chain.LeaderlessAfter {
			a.monitor.Warn(fmt.Sprintf("group %d has no leader; the archive has it as of %s",
				group, asOf.Format(chain.TimeLayout)))
		}
	}
	a.monitor.noteCut(asked, last.Obstacle())
	return nil
}

// resume continues the chain that is furthest in the logs of a new cut's cluster. The first check of the upkeep finds out
// whether that chain is complete.
func (a *archiver) resume(ctx context.Context, cut *shipping.Cut) error {
	catalog, err := a.archive.CatalogToContinue(ctx, cut)
	if err != nil {
		return err
	}
	link, tip, err := catalog.Newest(ctx)
	if err != nil && !chain.IsLoss(err) {
		return err
	}
	replaced, failure := a.findReplaced(ctx, cut, link == nil && err == nil)
	if failure != nil {
		return fmt.Errorf("cannot compare the cluster with the others in the archive: %w", failure)
	}
	a.monitor.noteReplacement(cut.Cluster, replaced)
	a.beginChain(cut.Cluster)
	switch {
	case err != nil:
		a.noteLoss(err)
	case link == nil:
		a.monitor.Line("Beginning the archive of cluster %s.", cut.Cluster)
	default:
		a.tip, a.tipID = tip, link.ID
		links := catalog.ChainTo(a.tipID)
		if last := links.LastRestorable(); last >= 0 {
			a.monitor.setRestorable(time.Now().Add(-cut.Ended.Sub(links[last].Time).Abs()))
			a.gaps = gapWatch{restorable: links[last].Time, isBroken: !links.ContinuesFrom(last)}
		}
		a.monitor.Line("Continuing the archive of cluster %s from %s.", cut.Cluster, link.Time.Format(chain.TimeLayout))
	}
	return nil
}

// beginChain forgets the current chain, and the background tasks that belong to it.
func (a *archiver) beginChain(cluster string) {
	a.bases.stop()
	a.bases, a.upkeep, a.gaps = baseCopier{}, upkeep{}, gapWatch{}
	a.tip, a.tipID, a.idle = &chain.Segment{Cut: shipping.Cut{Cluster: cluster}}, "", nil
	a.monitor.setRestorable(time.Time{})
	a.monitor.noteCheck(time.Now(), nil)
}

// noteLoss reports why a new chain has just begun, and makes its first segment say so.
func (a *archiver) noteLoss(err error) {
	a.tip.Loss = chain.LossOf(err)
	a.monitor.noteGap(fmt.Sprintf("beginning a new chain with new bases, because %v", err))
}
