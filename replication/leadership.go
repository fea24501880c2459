package replication

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// notifyBuffer is the capacity of the channel of leadership changes. Raft's main loop blocks when it is full, so
// watchLeadership does nothing slow between reads.
const notifyBuffer = 16

// termRetry is how soon a Raft leader without a Term starts another.
const termRetry = time.Second

// watchLeadership turns Raft's notifications into Terms until the instance stops. Any notification ends the current
// Term, and the next Term starts only after the handler has returned.
//
// A Term can also end while Raft still leads: it failed to start, or this node's metadata replica became corrupt. Raft
// sends no further notification then, so a ticker starts the next Term.
func (in *instance) watchLeadership(ctx context.Context) {
	var (
		current *Term
		over    chan struct{} // closed when current's goroutine has ended
		wanted  bool
	)
	retry := time.NewTicker(termRetry)
	defer retry.Stop()
	for {
		if wanted && current == nil {
			wanted = false
			current, over = in.startTerm(ctx)
		}
		select {
		case wanted = <-in.leaderChanges:
			if current != nil {
				current.end()
			}
		case <-over:
			current, over = nil, nil
		case <-retry.C:
			wanted = wanted || (current == nil && in.isLeader())
		case <-ctx.Done():
			if current != nil {
				current.end()
				<-over
			}
			return
		}
	}
}

// watchKnownLeader wakes the group's watchers whenever the known leader changes.
func (in *instance) watchKnownLeader(ctx context.Context) {
	seen := make(chan raft.Observation, notifyBuffer)
	o := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		_, leader := o.Data.(raft.LeaderObservation)
		return leader
	})
	in.raft.RegisterObserver(o)
	defer in.raft.DeregisterObserver(o)
	for {
		select {
		case <-seen:
			in.patience.leaderChanged()
			in.group.notifyChanged()
		case <-ctx.Done():
			return
		}
	}
}

// end makes the term's Check, Propose and Barrier fail from now on, and its context end.
func (t *Term) end() {
	t.ended.Store(true)
	t.ready.Store(false)
	t.cancel()
}

func (in *instance) startTerm(ctx context.Context) (*Term, chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	t := &Term{instance: in, number: in.raft.CurrentTerm(), cancel: cancel, done: ctx.Done()}
	over := make(chan struct{})
	in.routines.Go(func() {
		defer close(over)
		defer cancel()
		in.runTerm(ctx, t)
		t.end()
	})
	return t, over
}

// runTerm serves only after a Barrier: by then every entry of earlier terms is
// applied here, and the noop of this term is committed, so a majority holds the
// log as it was when the term began.
func (in *instance) runTerm(ctx context.Context, t *Term) {
	log := in.group.log.With(zap.Uint64("term", t.number))
	if in.raft.State() != raft.Leader {
		return
	}
	if !in.mayServe() {
		log.Warn("this node's replica of the metadata group is corrupt; transferring leadership")
		in.transferInBackground()
		return
	}
	if in.group.awaitRegistry(ctx) != nil {
		return
	}
	if err := t.Barrier(ctx); err != nil {
		if !errors.Is(err, context.Canceled) {
			log.Info("leadership lost before it was usable", zap.Error(err))
		}
		return
	}
	in.transport.ConfirmTail(t.number)
	t.clock = newClockKeeper(t)
	if err := t.clock.start(ctx); err != nil {
		if ctx.Err() == nil && !errors.Is(err, record.ErrNotLeader) {
			log.Warn("cannot start the cluster clock; trying again", zap.Error(err))
		}
		return
	}
	in.routines.Go(func() { t.clock.run(ctx) })
	// Before the first write: a restart that finds messages but no clock suspends expiry.
	if err := in.replica.clock.persist(); err != nil {
		log.Warn("cannot persist the cluster clock", zap.Error(err))
	}
	t.ready.Store(true)
	in.term.Store(t)
	defer in.term.CompareAndSwap(t, nil)
	if !in.mayServe() { // corruption that was found before the term was stored has not ended it
		return
	}
	log.Info("leading")
	in.group.notifyChanged()
	in.group.handler.Lead(ctx, t)
	if ctx.Err() == nil {
		log.Error("the leader's handler returned before its term ended; the group serves no requests")
		<-ctx.Done()
	}
	log.Info("no longer leading")
	in.group.notifyChanged()
}

// mayServe reports whether this node may serve the group. A stream group needs the stream directory, which is in the
// metadata replica.
func (in *instance) mayServe() bool { return in.group.id == Metadata || in.group.host.metadataUsable() }

// transferWatch detects a leadership transfer that never ends. hashicorp/raft v1.8.0 can leave its transfer flag set
// forever, in later terms too (issue 696), and then rejects every entry. instance.watchMu guards it.
type transferWatch struct {
	since, last time.Time
}

// recordResult records Raft's result of a proposal, and returns how long Raft has been rejecting proposals because of a
// transfer.
func (w *transferWatch) recordResult(err error, now time.Time, gap time.Duration) time.Duration {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		w.since = time.Time{}
		return 0
	}
	// Two rejections that are more than gap apart belong to different transfers.
	if w.since.IsZero() || now.Sub(w.last) > gap {
		w.since = now
	}
	w.last = now
	return now.Sub(w.since)
}
