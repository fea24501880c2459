package engine

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// claimWait is how long a new leader waits for its predecessor's Claim, a promise to end the open pulls itself.
	claimWait = 100 * time.Millisecond
	// wakeFor is how long a new leader waits for the route to a worker, checking every wakeEvery.
	wakeFor   = 10 * time.Second
	wakeEvery = 50 * time.Millisecond
	// collectFor is how long after the start of a term the nodes that are alive have reported their workers.
	collectFor = time.Second
)

// recordPull notes a pull that this term has received. Its worker must not be woken: a fetch would end early and lose
// the messages that are on their way to it.
func (e *Engine) recordPull(a *accounts.Account, m *ports.Msg, q *jsapi.NextRequest) {
	inbox := inboxes.Inbox{Account: a.Name, Subject: m.Reply}
	w := inboxes.Worker{Inbox: inbox, Pull: pullwatch.DescribeSent(q, m.Subject)}
	e.mgr.Watcher.Registry(e.group).Receive(e.Term.Number(), w, time.Now())
}

// WakeWorkers is called on a new leader with a page of the workers whose pulls its predecessor held.
func (mgr *Manager) WakeWorkers(group uint32, page []byte) error {
	workers, err := pullwatch.DecodeWorkers(page)
	if err != nil {
		return err
	}
	e := mgr.Engine(group)
	if e == nil {
		return record.ErrNotLeader
	}
	// Through the queue, so that the pulls which reached both leaders are received first.
	done := make(chan struct{})
	e.events.push(event{kind: evRun, fn: func(e *Engine) {
		e.wakeListed(workers, make(wokenInboxes), time.Now())
		close(done)
	}})
	select {
	case <-done:
		return nil
	case <-e.ctx.Done():
		return record.ErrNotLeader
	}
}

// wakeAfterLeaderChange ends the pulls that were lost with a crashed leader or sent while there was none. It runs once
// per term, after the subscriptions are in place: the statuses follow them on each route, so the new pulls reach this
// node. known is the dirPosition at the time of those subscriptions.
func (e *Engine) wakeAfterLeaderChange(known int) {
	mgr := e.mgr
	// After a planned transfer, all workers pull again at once. A second transfer could lose the pulls that are in transit,
	// so this term does not account for them until they have arrived.
	refilled := time.Now().Add(collectFor)
	if !scope.Sleep(e.ctx, claimWait) {
		return
	}
	var collected time.Time
	if !mgr.predecessorEndsPulls(e.group, e.Term.Number()) {
		e.events.push(event{kind: evRun, fn: (*Engine).extendWindows})
		collected = e.collectWorkers()
	}
	// A restarted node can lead a group before it has replayed the directory. Pulls of the streams that it did not know
	// got "no responders", after which a worker waits.
	if e.catchUpDirectory(known) && scope.Sleep(e.ctx, time.Until(collected)) {
		collected = e.collectWorkers()
	}
	e.woken.Store(scope.Sleep(e.ctx, max(time.Until(collected), time.Until(refilled))))
}

// collectWorkers starts to wake the workers of all nodes. It returns the time by which the live nodes will have reported.
func (e *Engine) collectWorkers() time.Time {
	woken := make(wokenInboxes)
	e.tasks.Go(func() {
		e.mgr.cfg.CollectWorkers(e.ctx, e.group, func(page []byte) {
			workers, err := pullwatch.DecodeWorkers(page)
			if err != nil {
				e.Log.Warn("cannot decode a node's list of workers; they will resume late", zap.Error(err))
				return
			}
			e.wakeReported(workers, woken)
		})
	})
	return time.Now().Add(collectFor)
}

// catchUpDirectory waits until the engine has subscribed to the streams of a current directory. It reports whether that
// has changed since position known.
func (e *Engine) catchUpDirectory(known int) bool {
	mgr := e.mgr
	readIndex := func() error {
		ctx, cancel := context.WithTimeout(e.ctx, mgr.cfg.HoldFor)
		defer cancel()
		return mgr.cfg.ReadIndex(ctx, 0)
	}
	for readIndex() != nil {
		if !scope.Sleep(e.ctx, wakeEvery) {
			return false
		}
	}
	position := make(chan int, 1)
	e.Post(func() {
		e.syncDirectory()
		e.dirMayLag = false
		position <- e.dirPosition
	})
	select {
	case now := <-position:
		if now == known {
			return false
		}
	case <-e.ctx.Done():
		return false
	}
	mgr.Accounts.Flush()
	return true
}

// wokenInboxes are the inboxes that were woken after one outage. Several nodes may report the same one.
type wokenInboxes map[inboxes.Inbox]bool

// wakeReported wakes the workers that a node has reported. That node sees a pull before the leader does, so the report
// waits for the pulls in transit, and then takes its turn behind them in the queue.
func (e *Engine) wakeReported(workers []inboxes.Worker, woken wokenInboxes) {
	e.tasks.Go(func() {
		if scope.Sleep(e.ctx, routeGrace) {
			e.Post(func() { e.wakeListed(workers, woken, time.Now()) })
		}
	})
}

// wakeListed ends the pulls of the workers that need it, each once, as soon as this node has a route to it.
func (e *Engine) wakeListed(workers []inboxes.Worker, woken wokenInboxes, began time.Time) {
	mgr := e.mgr
	workers = slices.DeleteFunc(workers, func(w inboxes.Worker) bool {
		if woken[w.Inbox] || (!w.Pull.Stale && mgr.Watcher.Registry(e.group).Refilled(e.Term.Number(), w)) {
			return true
		}
		if !mgr.Watcher.Subscribed(w.Inbox) {
			return false
		}
		woken[w.Inbox] = true
		if pullwatch.IsLoop(w.Pull) {
			e.pullGate.rememberSubscription(w)
			if !w.Pull.Served {
				e.pullGate.expectPull(w.Inbox)
			}
		}
		mgr.Watcher.EndPulls(w.Inbox, w.Pull)
		return true
	})
	if len(workers) > 0 && time.Since(began) < wakeFor {
		e.Later(wakeEvery, func() { e.wakeListed(workers, woken, began) })
	}
}

// extendWindows extends max_ack_pending of the consumers loaded so far; later ones get it when they are loaded.
func (e *Engine) extendWindows() {
	e.consumers.Crashed = e.mgr.Rules.Voters(e.group) > 1
	for _, st := range e.streams {
		st.consumers.ExtendWindows()
	}
}

// Reattached wakes the workers behind an account's new uplink in every led group. See ingress.Server.Reattached.
func (mgr *Manager) Reattached(account string, dialed time.Time) {
	for _, e := range mgr.allEngines() {
		e.Post(func() { e.wakeAfterReattach(account, dialed) })
	}
}

func (e *Engine) wakeAfterReattach(account string, dialed time.Time) {
	mgr := e.mgr
	for _, st := range e.streams {
		if st.account.Name == account {
			st.consumers.ExtendWindowsAfterOutage()
		}
	}
	e.woken.Store(false)
	e.tasks.Go(func() { e.woken.Store(scope.Sleep(e.ctx, collectFor)) })
	e.tasks.Go(func() {
		select {
		case <-e.serving:
		case <-e.ctx.Done():
			return
		}
		mgr.Watcher.Registry(e.group).LoseShared(account, dialed)
		ctx, cancel := context.WithTimeout(e.ctx, wakeFor)
		defer cancel()
		woken := make(wokenInboxes)
		mgr.cfg.CollectWorkers(ctx, e.group, func(page []byte) {
			workers, _ := pullwatch.DecodeWorkers(page) // every attached node reports the same ones
			workers = slices.DeleteFunc(workers, func(w inboxes.Worker) bool {
				return w.Inbox.Account != account || !w.Pull.Shared
			})
			e.wakeReported(workers, woken)
		})
	})
}
