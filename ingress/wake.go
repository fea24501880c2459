package ingress

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/internal/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/internal/scope"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// claimWait is how long a new leader waits to hear that its predecessor accounts for the open pulls.
	claimWait = 100 * time.Millisecond
	// wakeFor is how long a new leader waits for the route to a worker, checking every wakeEvery.
	wakeFor   = 10 * time.Second
	wakeEvery = 50 * time.Millisecond
	// collectFor is how long after the start of a term the nodes that are alive have reported their workers.
	collectFor = time.Second
)

// received notes a pull that this term has received. Its worker must not be woken: a fetch would end early and lose
// the messages that are on their way to it.
func (e *engine) received(a *accounts.Account, reply string, q *jsapi.NextRequest) {
	if e.srv.cfg.CollectWorkers != nil {
		w := inboxes.Worker{Inbox: inboxes.Inbox{Account: a.Name, Subject: reply}, Pull: pullwatch.Describe(q)}
		e.srv.watcher.Registry(e.group).Receive(e.Term.Number(), w, time.Now())
	}
}

// WakeWorkers is called on a new leader with a page of the workers whose pulls its predecessor held.
func (s *Server) WakeWorkers(group uint32, page []byte) error {
	workers, err := pullwatch.DecodeWorkers(page)
	if err != nil {
		return err
	}
	e := s.engine(group)
	if e == nil || s.cfg.CollectWorkers == nil {
		return record.ErrNotLeader
	}
	// Through the queue, so that the pulls which reached both leaders are received first.
	done := make(chan struct{})
	e.q.push(event{kind: evRun, fn: func(e *engine) {
		e.wake(workers, make(wokenInboxes), time.Now())
		close(done)
	}})
	select {
	case <-done:
		return nil
	case <-e.ctx.Done():
		return record.ErrNotLeader
	}
}

// wakeWorkers ends the pulls that were lost with a crashed leader or sent while there was none. It runs once per
// term, after the subscriptions are in place: the statuses follow them on each route, so the new pulls reach this node.
// known is engine.directory as of those subscriptions.
func (e *engine) wakeWorkers(known int) {
	s := e.srv
	if s.cfg.CollectWorkers == nil {
		e.woken.Store(true)
		return
	}
	if !scope.Sleep(e.ctx, claimWait) {
		return
	}
	var collected time.Time
	if !s.claimed(e.group, e.Term.Number()) {
		e.q.push(event{kind: evRun, fn: (*engine).extendWindows})
		collected = e.collectWorkers()
	}
	// A restarted node can lead a group before it has replayed the directory. Pulls of the streams that it did not know
	// got "no responders", after which a worker waits.
	if e.catchUpDirectory(known) && scope.Sleep(e.ctx, time.Until(collected)) {
		collected = e.collectWorkers()
	}
	e.woken.Store(scope.Sleep(e.ctx, time.Until(collected)))
}

// collectWorkers starts to wake the workers of all nodes. It returns when those that are alive will have reported.
func (e *engine) collectWorkers() time.Time {
	woken := make(wokenInboxes)
	e.tasks.Go(func() {
		e.srv.cfg.CollectWorkers(e.ctx, e.group, func(page []byte) {
			workers, err := pullwatch.DecodeWorkers(page)
			if err != nil {
				e.Log.Warn("cannot decode a node's list of workers; they will resume late", zap.Error(err))
				return
			}
			e.Post(func() { e.wake(workers, woken, time.Now()) })
		})
	})
	return time.Now().Add(collectFor)
}

// catchUpDirectory waits until the engine has subscribed to the streams of a current directory. It reports whether that
// has changed since position known.
func (e *engine) catchUpDirectory(known int) bool {
	s := e.srv
	if s.cfg.ReadIndex == nil {
		return false
	}
	readIndex := func() error {
		ctx, cancel := context.WithTimeout(e.ctx, s.cfg.HoldFor)
		defer cancel()
		return s.cfg.ReadIndex(ctx, 0)
	}
	for readIndex() != nil {
		if !scope.Sleep(e.ctx, wakeEvery) {
			return false
		}
	}
	position := make(chan int, 1)
	e.Post(func() {
		e.syncDirectory()
		position <- e.directory
	})
	select {
	case now := <-position:
		if now == known {
			return false
		}
	case <-e.ctx.Done():
		return false
	}
	s.accounts.Flush()
	return true
}

// wokenInboxes are the inboxes that were woken after one outage. Several nodes may report the same one.
type wokenInboxes map[inboxes.Inbox]bool

// wake ends the pulls of the workers that need it, each once, as soon as this node has a route to it.
func (e *engine) wake(workers []inboxes.Worker, woken wokenInboxes, began time.Time) {
	s := e.srv
	workers = slices.DeleteFunc(workers, func(w inboxes.Worker) bool {
		if woken[w.Inbox] || !w.Pull.Stale && s.watcher.Registry(e.group).Refilled(e.Term.Number(), w) {
			return true
		}
		if !s.watcher.Subscribed(w.Inbox) {
			return false
		}
		if woken[w.Inbox] = true; pullwatch.IsLoop(w.Pull) {
			if e.gate.remember(w); !w.Pull.Served {
				e.gate.expect(w.Inbox)
			}
		}
		s.watcher.EndPulls(w.Inbox, w.Pull)
		return true
	})
	if len(workers) > 0 && time.Since(began) < wakeFor {
		e.Later(wakeEvery, func() { e.wake(workers, woken, began) })
	}
}

// extendWindows extends max_ack_pending of the consumers loaded so far; later ones get it when they are loaded.
func (e *engine) extendWindows() {
	e.consumers.Crashed = e.srv.rules.Voters(e.group) > 1
	for _, st := range e.streams {
		st.consumers.ExtendWindows()
	}
}
