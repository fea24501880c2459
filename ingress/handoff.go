package ingress

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/handover"
	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/internal/scope"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// drainTimeout bounds the wait for operations in flight before a transfer.
	drainTimeout = 500 * time.Millisecond
	// routeGrace lets the successor's subscriptions reach every server before the old ones end.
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

// Transfer runs transfer, which moves the leadership of a group to another node, so that no request falls between
// the two leaders. It first lets the operations in flight commit. If transfer succeeds, Transfer returns once the
// successor serves and the open pulls have been ended. If it fails, this node resumes with what arrived meanwhile.
func (s *Server) Transfer(ctx context.Context, group uint32, transfer func(context.Context) error) error {
	e := s.engine(group)
	if e == nil || s.cfg.AwaitSuccessor == nil {
		return transfer(ctx)
	}
	select {
	case e.transferring <- struct{}{}:
		defer func() { <-e.transferring }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if to := s.cfg.Successors; to != nil {
		to.Announce(ctx, group, handover.Announcement(e.Term.Number()))
	}
	drained := make(chan struct{})
	e.q.push(event{kind: evRun, fn: func(e *engine) {
		e.handoff = &handoff{parked: newQueue(s.cfg.QueueBytes), drained: drained}
	}})
	select {
	case <-drained:
	case <-time.After(drainTimeout):
	case <-e.ctx.Done():
	case <-ctx.Done():
	}
	if err := transfer(ctx); err != nil {
		e.q.push(event{kind: evRun, fn: (*engine).cancelHandoff})
		return err
	}
	select {
	case <-e.released:
	case <-ctx.Done(): // the leadership has moved; release continues in the background
	}
	return nil
}

// Claim is called on a new leader by its predecessor, whose term was term. With pulls set, the predecessor promises
// to account for all open pulls. Claim reports whether this node serves the group in a later term.
func (s *Server) Claim(group uint32, term uint64, pulls bool) bool { //nolint:revive // flag-parameter: part of the message
	if pulls {
		s.claims.Store(group, term)
	}
	e := s.engine(group)
	return e != nil && e.Term.Number() > term && s.Serving(group)
}

// claimed reports whether the leader of the term right before this one accounts for all open pulls.
func (s *Server) claimed(group uint32, term uint64) bool {
	previous, ok := s.claims.Load(group)
	return ok && previous == term-1
}

// park keeps a client's message for after the transfer. It returns false for any other event.
func (e *engine) park(ev *event) bool {
	if ev.kind != evPublish && ev.kind != evAck && ev.kind != evNext {
		return false
	}
	if e.handoff.parked.offer(*ev, ports.Size(ev.msg)) != taken {
		e.srv.overloaded(e.Term, ev)
	}
	return true
}

// mayExecute reports whether an API request may be executed now. Every node receives each request, and a transfer can
// be quicker than a route. So the transfer starts only routeGrace after a request that must not be executed twice,
// and no such request is executed once it has started.
func (e *engine) mayExecute(c *request.Call) bool {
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

// checkDrained tells Transfer when every operation, delivery and ack so far is committed.
func (e *engine) checkDrained() {
	h := e.handoff
	if h == nil || h.drained == nil || time.Since(e.lastChange) < routeGrace {
		return
	}
	if e.idle() && e.consumers.Committed() {
		close(h.drained)
		h.drained = nil
	}
}

// cancelHandoff resumes after a failed transfer. Parked publishes are stored only if the lease is valid, which
// proves that no other leader can have received them.
func (e *engine) cancelHandoff() {
	if h := e.handoff; h != nil {
		e.handoff = nil
		e.handle(h.parked.close())
	}
}

// takePulls ends the consumers of the term without telling their workers yet.
func (e *engine) takePulls() pullwatch.OpenPulls {
	pulls := make(pullwatch.OpenPulls)
	for _, st := range e.streams {
		a := st.acct
		waiting := func(reply string, left jsapi.NextRequest) { pulls.Add(a, reply, &left) }
		st.consumers.TakePulls(waiting, func(reply string) {
			if _, listed := pulls[inboxes.Inbox{Account: a.Name, Subject: reply}]; !listed {
				pulls.Add(a, reply, &jsapi.NextRequest{Heartbeat: time.Second})
			}
		})
	}
	e.gate.addLoops(pulls)
	return pulls
}

// stopForHandoff ends the term's own work and leaves the subscriptions to release.
func (e *engine) stopForHandoff() {
	for _, ev := range append(e.takeWaiting(), e.q.take(nil)...) {
		switch {
		case e.park(&ev):
		case ev.kind == evEnded:
			e.Planner.Ended(ev.result)
		case ev.kind == evAPI:
			e.srv.held.Hold(ev.call)
		}
	}
	pulls := e.takePulls()
	e.Planner.Stop()
	e.cancel()
	e.tasks.Wait()
	e.srv.releasing.Go(func() { e.release(pulls) })
}

// release runs after a term that ended during a handoff. The subscriptions stay open until the successor serves;
// then every message that arrived in between is answered or passed on.
func (e *engine) release(pulls pullwatch.OpenPulls) {
	s := e.srv
	ctx, cancel := context.WithTimeout(s.scope.Ctx, time.Duration(s.cfg.Plan.Timeout)-unknownAfter)
	defer cancel()
	if err := s.cfg.AwaitSuccessor(ctx, e.group, e.Term.Number(), e.woken.Load() && !s.accounts.AnyDetached()); err != nil {
		e.Log.Info("no successor serves after the leadership transfer", zap.Error(err))
	} else {
		scope.Sleep(ctx, routeGrace)
	}
	e.unsubscribe()
	s.accounts.Flush() // what the hub had sent is in the queue afterwards
	var publishes []handover.Publish
	for _, ev := range append(e.handoff.parked.close(), e.q.close()...) {
		switch ev.kind {
		case evPublish:
			publishes = append(publishes, describePublish(ev.stream, ev.msg))
		case evAck:
			ev.stream.acct.ForwardAck(ev.msg)
		case evNext:
			q, _ := jsapi.ParseNextRequest(ev.msg.Data) // the successor reports a bad request
			pulls.Add(ev.stream.acct, ev.msg.Reply, &q)
		case evAPI:
			s.held.Hold(ev.call)
		default: // belongs to the term
		}
	}
	publishes = passPublishes(ctx, e, publishes)
	s.watcher.EndOpenPulls(ctx, e.group, pulls)
	close(e.released)
	if len(publishes) > 0 {
		scope.Sleep(s.scope.Ctx, unknownAfter)
	}
	for _, p := range publishes {
		s.tellLost(&lost{acct: s.accounts.Get(p.Account), reply: p.Reply, stream: p.Stream})
	}
}
