package ingress

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// maxBarrierWait bounds the wait of a read, so that a flooded stream can still be inspected.
const maxBarrierWait = time.Second

// readBarrier handles a read request again once the operations that its stream got before it are applied.
type readBarrier struct {
	plan.OpBase
	st *stream
	c  *request.Call // nil once it is released
}

// awaitUnacked puts a read request aside if publishes without a PubAck are in flight, and reports whether it did.
// Their client cannot wait for them in any other way.
func (e *engine) awaitUnacked(c *request.Call) bool {
	st := e.byName[c.StreamKey()]
	if st == nil || st.unacked == 0 || c.PassedBarrier || !c.ReadOnly() {
		return false
	}
	b := &readBarrier{st: st, c: c}
	b.Lane, b.Size = st.Row.ID, ports.Size(c.Msg)+leader.EventOverhead
	b.Arrived = e.Arrived(time.Now().Add(maxBarrierWait)) - e.Planner.Config().Timeout // the planner's timeout ends the wait
	if !e.Planner.Admit(b.Size) {
		return false
	}
	e.Planner.Submit(b)
	return true
}

// Plan implements plan.Op.
func (b *readBarrier) Plan(*plan.Planner) uint64 {
	if s, _ := b.st.lookup(); s != nil {
		return s.Rests()
	}
	return 0
}

// Done implements plan.Op.
func (b *readBarrier) Done(*plan.Planner) { b.release() }

// Fail implements plan.Op. The read is then answered from the applied state, or by the next leader.
func (b *readBarrier) Fail(bool) { b.release() }

// release queues the request instead of answering it, because consumers learn of applied messages after Done.
func (b *readBarrier) release() {
	c, e := b.c, b.st.e
	if c == nil {
		return
	}
	b.c, c.PassedBarrier = nil, true
	ev := event{kind: evAPI, call: c}
	switch e.q.offer(ev, ports.Size(c.Msg)) {
	case full:
		e.srv.overloaded(e.Term, &ev)
	case closed:
		e.srv.held.Hold(c)
	case taken:
	}
}
