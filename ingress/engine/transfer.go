package engine

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
)

const (
	// drainTimeout bounds the wait for operations in flight before a transfer.
	drainTimeout = 500 * time.Millisecond
	// routeGrace is the time allowed for a subscription, a request or a pull to cross the routes between servers.
	routeGrace = 50 * time.Millisecond
	// unknownAfter lets the PubAck of the successor precede "outcome unknown" for a publish that was not passed on.
	unknownAfter = 500 * time.Millisecond
)

// handoff is a planned leadership transfer in progress. It belongs to the engine's goroutine until the term ends.
type handoff struct {
	// parked holds the publishes, acks and pulls that arrived since it began.
	parked *queue
	// drained is closed, and set to nil, when nothing is in flight any more.
	drained chan struct{}
}

// Transfer parks new requests of a group, waits for the operations in flight, and then runs transfer. See
// ingress.Server.Transfer.
func (mgr *Manager) Transfer(ctx context.Context, group uint32, transfer func(context.Context) error) error {
	e := mgr.Engine(group)
	if e == nil {
		return transfer(ctx)
	}
	select {
	case e.transferring <- struct{}{}:
		defer func() { <-e.transferring }()
	case <-ctx.Done():
		return ctx.Err()
	}
	mgr.cfg.AnnounceHandover(ctx, group, handover.Announcement(e.Term.Number()))
	drained := make(chan struct{})
	e.events.push(event{kind: evRun, fn: func(e *Engine) { //nolint:contextcheck // streams run under the term's context
		e.handoff = &handoff{parked: newQueue(e.cfg.QueueBytes), drained: drained}
		e.transit.hold.release() // the handoff parks them
	}})
	select {
	case <-drained:
	case <-time.After(drainTimeout):
	case <-e.ctx.Done():
	case <-ctx.Done():
	}
	if err := transfer(ctx); err != nil {
		e.events.push(event{kind: evRun, fn: (*Engine).cancelHandoff})
		return err
	}
	select {
	case <-e.released:
	case <-ctx.Done(): // the leadership has moved; finishHandoff continues in the background
	}
	return nil
}

// Claim records whether the leader of an earlier term ends its own pulls, and reports whether this node serves the group
// in a later term. See ingress.Server.Claim.
func (mgr *Manager) Claim(group uint32, term uint64, pulls bool) bool { //nolint:revive // flag-parameter: wire format
	if pulls {
		mgr.claims.Store(group, term)
	}
	e := mgr.Engine(group)
	return e != nil && e.Term.Number() > term && mgr.Serving(group)
}

// predecessorEndsPulls reports whether the leader of the term right before this one accounts for all open pulls.
func (mgr *Manager) predecessorEndsPulls(group uint32, term uint64) bool {
	previous, ok := mgr.claims.Load(group)
	return ok && previous == term-1
}

// parkEvent keeps a client's message for after the transfer. It returns false for any other event.
func (e *Engine) parkEvent(ev *event) bool {
	if ev.kind != evPublish && ev.kind != evAck && ev.kind != evPull {
		return false
	}
	if e.handoff.parked.offer(*ev, ev.msg.Size()) != taken {
		e.mgr.rejectOverloaded(e.Term, ev)
	}
	return true
}

// mayExecute reports whether an API request may be executed now. Every node receives each request, and a transfer can
// be quicker than a route. So the transfer starts only routeGrace after a request that must not be executed twice,
// and no such request is executed once it has started.
func (e *Engine) mayExecute(c *request.Call) bool {
	switch {
	case e.Term.Check() != nil:
		return false
	case request.Repeatable(c.Req.Verb):
		return true
	case e.handoff != nil && e.handoff.drained == nil:
		return false
	}
	e.lastChange = time.Now()
	return true
}

// checkDrained notifies Transfer when every operation, delivery and ack so far is committed.
func (e *Engine) checkDrained() {
	h := e.handoff
	if h == nil || h.drained == nil || time.Since(e.lastChange) < routeGrace {
		return
	}
	if e.isIdle() && e.consumers.Committed() {
		close(h.drained)
		h.drained = nil
	}
}

// cancelHandoff resumes after a failed transfer. Parked publishes are stored only if the lease is valid, which
// proves that no other leader can have received them.
func (e *Engine) cancelHandoff() {
	if h := e.handoff; h != nil {
		e.handoff = nil
		e.handleEvents(h.parked.close())
	}
}

// takePulls ends the consumers of the term and returns their open pulls, without notifying the workers yet.
func (e *Engine) takePulls() pullwatch.OpenPulls {
	pulls := make(pullwatch.OpenPulls)
	for _, st := range e.streams {
		st.takePulls(pulls)
	}
	e.pullGate.addLoops(pulls)
	return pulls
}

func (st *stream) takePulls(pulls pullwatch.OpenPulls) {
	a := st.account
	waiting := func(reply string, left jsapi.NextRequest) { pulls.Add(a, reply, &left) }
	st.consumers.TakePulls(waiting, func(reply string) {
		if _, listed := pulls[inboxes.Inbox{Account: a.Name, Subject: reply}]; !listed {
			pulls.Add(a, reply, &jsapi.NextRequest{Heartbeat: time.Second})
		}
	})
	st.queue.Leave()
}

// stopForHandoff ends the term's own work and leaves the subscriptions to finishHandoff.
func (e *Engine) stopForHandoff() {
	for _, ev := range append(e.takeWaiting(), e.events.take(nil)...) {
		switch {
		case e.parkEvent(&ev):
		case ev.kind == evEnded:
			e.Planner.Ended(ev.result)
		case ev.kind == evAPI:
			e.mgr.Held.Hold(ev.call)
		}
	}
	pulls := e.takePulls()
	e.Planner.Stop()
	var batches []handover.Publish
	for _, st := range e.streams {
		batches = st.batches.Export(batches)
	}
	e.cancel()
	e.tasks.Wait()
	e.mgr.releasing.Go(func() { e.finishHandoff(pulls, batches) })
}

// finishHandoff runs after a term that ended during a handoff. The subscriptions stay open until the successor serves;
// then every message that arrived in between is answered or passed on, behind the publishes that are given.
func (e *Engine) finishHandoff(pulls pullwatch.OpenPulls, publishes []handover.Publish) {
	mgr := e.mgr
	ctx, cancel := context.WithTimeout(mgr.Scope.Ctx, time.Duration(mgr.cfg.Plan.Timeout)-unknownAfter)
	defer cancel()
	knowsAllPulls := e.woken.Load() && !mgr.Accounts.AnyDetached()
	if err := mgr.cfg.AwaitSuccessor(ctx, e.group, e.Term.Number(), knowsAllPulls); err != nil {
		e.Log.Info("no successor serves after the leadership transfer", zap.Error(err))
	} else {
		scope.Sleep(ctx, handover.Grace)
	}
	graceEnded := time.Now()
	e.unsubscribe()
	mgr.Accounts.Flush() // afterwards, every message that the hub had sent is in the queue
	for _, ev := range append(e.handoff.parked.close(), e.events.close()...) {
		switch ev.kind {
		case evPublish:
			publishes = append(publishes, describeParked(&ev, graceEnded))
		case evAck:
			ev.stream.account.ForwardAck(ev.msg)
		case evPull:
			q, _ := jsapi.ParseNextRequest(ev.msg.Data) // the successor reports a bad request
			pulls.Add(ev.stream.account, ev.msg.Reply, &q)
		case evAPI:
			mgr.Held.Hold(ev.call)
		default: // internal events of the term that has ended
		}
	}
	publishes = passPublishes(ctx, e, publishes)
	mgr.Watcher.EndOpenPulls(ctx, e.group, pulls)
	close(e.released)
	if len(publishes) > 0 {
		scope.Sleep(mgr.Scope.Ctx, unknownAfter)
	}
	for _, p := range publishes {
		replyOutcomeUnknown(&unknownPublish{account: mgr.Accounts.Get(p.Account), reply: p.Reply, stream: p.Stream})
	}
}

// Handover takes a page that a leader sent through its Successors.
func (mgr *Manager) Handover(group uint32, payload []byte) error {
	page, err := handover.Decode(payload)
	if err != nil {
		return err
	}
	if page.Announce {
		mgr.expected.Announce(group, page.Term)
		return nil
	}
	e := mgr.Engine(group)
	if e == nil || e.Term.Number() != page.Term+1 {
		return handover.ErrTooLate
	}
	return e.handover.Accept(page)
}

// newHandover returns the gate of a term that begins with an announced transfer, and otherwise nil.
func newHandover(e *Engine) *handover.Gate {
	mgr := e.mgr
	if !mgr.expected.Begin(e.group, e.Term.Number()) {
		return nil
	}
	return handover.NewGate(e.cfg.QueueBytes, e.submitPassed)
}

// submitPassed takes a request that a gate lets through. It may be called from any goroutine.
func (e *Engine) submitPassed(p handover.Publish) {
	mgr := e.mgr
	e.byNameMu.RLock()
	st := e.byName[directory.Key{Account: p.Account, Name: p.Stream}]
	e.byNameMu.RUnlock()
	switch a := mgr.Accounts.Get(p.Account); {
	case p.Call:
		if c := mgr.parseCall(&p); c != nil {
			mgr.Dispatch(c)
		}
	case st != nil && p.FastBatch != nil:
		st.resumeFastBatch(p.FastBatch)
	case st != nil:
		st.enqueuePublish(messageOf(&p))
	case a != nil && p.Reply != "":
		mgr.limbo.add(unknownPublish{account: a, reply: p.Reply, stream: p.Stream, at: time.Now()})
	}
}

func describePublish(st *stream, m *ports.Msg) handover.Publish {
	return handover.Publish{
		Account: st.account.Name, Stream: st.name, Subject: m.Subject, Reply: m.Reply, Header: m.Header, Data: m.Data,
	}
}

func describeParked(ev *event, graceEnded time.Time) handover.Publish {
	p := describePublish(ev.stream, ev.msg)
	p.Shared = handover.IsShared(ev.at, graceEnded)
	return p
}

// passPublishes gives publishes to the successor of e's term, and returns those that it may not have taken.
func passPublishes(ctx context.Context, e *Engine, publishes []handover.Publish) []handover.Publish {
	pass := func(page []byte) error { return e.mgr.cfg.PassHandover(ctx, e.group, page) }
	n, err := handover.Pass(e.Term.Number(), publishes, pass)
	if n < len(publishes) {
		e.Log.Info("publishes were not passed to the new leader; their outcome is unknown",
			zap.Int("publishes", len(publishes)-n), zap.Error(err))
	}
	return publishes[n:]
}

// Settle stops accepting publishes in every group, and waits for the replies to those already received or until ctx ends.
// See ingress.Server.Settle.
func (mgr *Manager) Settle(ctx context.Context) {
	mgr.mu.RLock()
	engines := slices.Collect(maps.Values(mgr.mu.engines))
	mgr.mu.RUnlock()
	var wg sync.WaitGroup
	for _, e := range engines {
		wg.Go(func() { e.drainPublishes(ctx) })
	}
	wg.Wait()
}

// drainPublishes is Settle for one group.
func (e *Engine) drainPublishes(ctx context.Context) {
	done := make(chan struct{})
	e.events.push(event{kind: evRun, fn: func(e *Engine) {
		e.draining = true
		for _, st := range e.streams {
			if !st.subscribed.Load() {
				continue
			}
			if err := st.subscribe(); err != nil { // a draining engine wants no stream subjects
				e.retryStepLater(st, "cannot unsubscribe from the subjects of a stream", err)
			}
		}
		e.tasks.Go(func() {
			for _, a := range e.mgr.Accounts.All() {
				_ = a.Conn.Flush(e.ctx) // a connection that is down has nothing in transit
			}
			// This event follows every message that the hub had sent.
			e.events.push(event{kind: evRun, fn: func(e *Engine) {
				e.idle = done
				e.jobQueues.SaveStats()
			}})
		})
	}})
	select {
	case <-done:
	case <-ctx.Done():
	case <-e.ctx.Done():
	}
}

// notifyIfIdle wakes drainPublishes once no operation is open.
func (e *Engine) notifyIfIdle() {
	if e.idle != nil && e.isIdle() {
		close(e.idle)
		e.idle = nil
	}
}

// isIdle reports whether no request waits for a commit or for its stream to load.
func (e *Engine) isIdle() bool { return e.Planner.Held() == 0 && e.loader.bytes == 0 }
