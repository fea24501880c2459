package engine

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
)

// arrival is the state of streams that have just moved to this group. For a while both leaders receive their requests. As
// after a planned transfer, a gate orders this leader's requests behind those of the source, and drops the duplicates.
type arrival struct {
	gate *handover.Gate
	// sourceReported is set once the source has passed requests on. It then accounts for the open pulls too.
	sourceReported atomic.Bool
	// pulls are those that the streams have received here, until the gate has ended.
	pulls *inboxes.Registry
}

// Expect implements move.Engine.
func (t *transit) Expect(ctx context.Context, s *move.Streams) error {
	return t.prepareFor(ctx, s, &t.expected)
}

// Withhold implements move.Engine.
func (t *transit) Withhold(ctx context.Context, s *move.Streams) error {
	return t.prepareFor(ctx, s, &t.withheld)
}

// prepareFor marks the streams whose rows this group is about to receive, and sets one of the transit's flags.
func (t *transit) prepareFor(ctx context.Context, s *move.Streams, flag *bool) error {
	return t.runOnEngine(ctx, func() error { //nolint:contextcheck // streams run under the term's context
		e := t.e
		if a := e.mgr.Accounts.Get(s.Account); a == nil || !a.JetStream {
			return fmt.Errorf("the leader of group %d has no account %q with JetStream", e.group, s.Account)
		}
		e.syncDirectory()
		t.markMoving(s)
		*flag = true
		return nil
	})
}

// arrive returns the arrival of the expected streams, or nil if the current move brings none.
func (t *transit) arrive() *arrival {
	if !t.expected {
		return nil
	}
	e, id := t.e, t.streams.Move
	account := e.mgr.Accounts.Get(t.streams.Account)
	if a := t.arrivals[id]; a != nil {
		return a
	}
	a := &arrival{gate: handover.NewGate(e.cfg.QueueBytes, e.submitPassed), pulls: new(inboxes.Registry)}
	t.arrivals[id] = a
	e.tasks.Go(func() {
		a.gate.Run(e.ctx, e.serving)
		e.Post(func() {
			delete(t.arrivals, id)
			a.pulls = nil
		})
	})
	e.Later(handover.HoldFor, func() {
		if !a.sourceReported.Load() {
			e.tasks.Go(func() { t.wakeWorkers(account) })
		}
	})
	return a
}

// wakeWorkers wakes the group's workers as after a crash, once the hub has the subscriptions of an account.
func (t *transit) wakeWorkers(a *accounts.Account) {
	a.Flush()
	t.e.collectWorkers()
}

// intercept passes an API request through the gate, once. a may be nil.
func (a *arrival) intercept(st *stream, c *request.Call) bool {
	if a == nil || c.PassedGate {
		return false
	}
	c.PassedGate = true
	return st.gate.Intercept(describeCall(c))
}

// recordPull notes a pull that has reached the new owner. a may be nil.
func (a *arrival) recordPull(st *stream, reply string, q *jsapi.NextRequest) {
	if a != nil && a.pulls != nil {
		in := inboxes.Inbox{Account: st.account.Name, Subject: reply}
		a.pulls.Receive(st.e.Term.Number(), inboxes.Worker{Inbox: in, Pull: pullwatch.Describe(q)}, time.Now())
	}
}

// parseCall returns the API request that describeCall has described, or nil if this node would not have received it.
func (mgr *Manager) parseCall(p *handover.Publish) *request.Call {
	a := mgr.Accounts.Get(p.Account)
	for _, prefix := range mgr.Accounts.APIPrefixes() {
		if req, ok := jsapi.ParseRequest(prefix, p.Subject); ok && a != nil {
			return &request.Call{Account: a, Req: req, Msg: messageOf(p), At: time.Now(), PassedGate: true}
		}
	}
	return nil
}

func messageOf(p *handover.Publish) *ports.Msg {
	return &ports.Msg{Subject: p.Subject, Reply: p.Reply, Header: p.Header, Data: p.Data}
}

// Serving implements move.Engine.
func (t *transit) Serving(ctx context.Context, s *move.Streams) error {
	e := t.e
	err := t.runOnEngine(ctx, func() error { //nolint:contextcheck // streams run under the term's context
		e.syncDirectory()
		if !slices.ContainsFunc(s.List, func(st move.Stream) bool { return e.streams[st.ID] != nil }) {
			return fmt.Errorf("group %d does not serve the streams yet", e.group)
		}
		if a := t.arrivals[s.Move]; a != nil {
			a.gate.Serving()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return e.mgr.Accounts.Get(s.Account).Conn.Flush(ctx)
}

// Accept implements move.Engine.
func (t *transit) Accept(ctx context.Context, id string, h *move.Handover) error {
	var a *arrival
	err := t.runOnEngine(ctx, func() error {
		a = t.arrivals[id]
		if a == nil {
			return handover.ErrTooLate
		}
		a.sourceReported.Store(true)
		pulledHere := func(w inboxes.Worker) bool { return a.pulls.Refilled(t.e.Term.Number(), w) }
		t.e.wakeMoved(slices.DeleteFunc(h.Workers, pulledHere))
		return nil
	})
	if err != nil || h.Page == nil {
		return err
	}
	page, err := handover.Decode(h.Page)
	if err != nil {
		return err
	}
	return a.gate.Accept(page)
}

// wakeMoved ends pulls that a move has dropped, even if this term has served their workers before.
func (e *Engine) wakeMoved(workers []inboxes.Worker) {
	for i := range workers {
		workers[i].Pull.Stale = true
	}
	e.wakeListed(workers, make(wokenInboxes), time.Now())
}
