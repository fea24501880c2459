package engine

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/fair"
	"github.com/holdfast-mq/holdfast/ingress/stream/pace"
)

const (
	// maxReads bounds the read requests of one stream that wait for their turn, and those of a group that wait for
	// their clients, in bytes.
	maxReads = 4 << 20
	// largeReply is the size above which a reply counts against the window of the pacer.
	largeReply = 4 << 10
)

// readQueue holds the read requests that cannot be answered at once.
type readQueue struct {
	lanes fair.Queue[directory.Key, *request.Call]
	pace  *pace.Sender
	// paused wait until their clients have received earlier replies.
	paused      []*request.Call
	pausedBytes int
}

// scheduleCall handles an API request. Requests that only read wait for a later turn once this one has used its time, so a
// client that sends many at once delays its own stream's reads and nothing else.
func (e *Engine) scheduleCall(c *request.Call) {
	q := &e.reads.lanes
	switch {
	case !c.ReadOnly():
		e.handleCall(c)
	case q.Len() == 0 && !e.Overtime():
		e.answerRead(c)
	case q.Bytes(c.StreamKey()) < maxReads && q.Total() < e.cfg.QueueBytes:
		q.Push(c.StreamKey(), c, c.Msg.Size())
	default:
		e.mgr.rejectOverloaded(e.Term, &event{kind: evAPI, call: c})
	}
}

// answerReads answers waiting read requests for one slice of time.
func (e *Engine) answerReads() {
	e.BeginSlice()
	for q := &e.reads.lanes; q.Len() > 0; {
		c := q.Pop()
		e.answerRead(c)
		if e.Overtime() {
			q.Yield(c.StreamKey())
			return
		}
	}
}

// answerRead answers a read request, unless its reply might overrun the client.
func (e *Engine) answerRead(c *request.Call) {
	r := &e.reads
	switch {
	case r.pace.Room(c.Account.Name, c.Msg.Reply):
		e.handleCall(c)
	case r.pausedBytes < maxReads:
		if len(r.paused) == 0 {
			r.pace.Wait()
		}
		r.paused = append(r.paused, c)
		r.pausedBytes += c.Msg.Size()
	default:
		e.mgr.rejectOverloaded(e.Term, &event{kind: evAPI, call: c})
	}
}

// paceReply makes a large reply to a read request count against the window of the pacer.
func (r *readQueue) paceReply(c *request.Call, ac *api.Call) {
	if !c.ReadOnly() {
		return
	}
	reply := ac.Reply
	ac.Reply = func(body []byte) {
		reply(body)
		if len(body) > largeReply {
			c.Account.NoteDelivery()
			r.pace.Sent(len(body))
		}
	}
}

// resumePaused queues the paused requests again.
func (r *readQueue) resumePaused() {
	for _, c := range r.paused {
		r.lanes.Push(c.StreamKey(), c, c.Msg.Size())
	}
	r.paused, r.pausedBytes = nil, 0
}

// maxBarrierWait bounds the wait of a read, so that a flooded stream can still be inspected.
const maxBarrierWait = time.Second

// readBarrier handles a read request again once the operations that its stream got before it are applied.
type readBarrier struct {
	plan.OpBase
	st *stream
	c  *request.Call // nil once it is released
}

// deferBehindUnacked defers a read request while publishes without a PubAck are in flight, and reports whether it did.
// Their client has no other way to wait for them.
func (e *Engine) deferBehindUnacked(c *request.Call) bool {
	st := e.byName[c.StreamKey()]
	if st == nil || st.unacked == 0 || c.PassedBarrier || !c.ReadOnly() {
		return false
	}
	b := &readBarrier{st: st, c: c}
	b.Lane, b.Size = st.Row.ID, c.Msg.Size()+plan.EventOverhead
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
func (b *readBarrier) Done(*plan.Planner) { b.requeueCall() }

// Fail implements plan.Op. The read is then answered from the applied state, or by the next leader.
func (b *readBarrier) Fail(bool) { b.requeueCall() }

// requeueCall queues the request instead of answering it, because consumers learn of applied messages after Done.
func (b *readBarrier) requeueCall() {
	c, e := b.c, b.st.e
	if c == nil {
		return
	}
	b.c, c.PassedBarrier = nil, true
	ev := event{kind: evAPI, call: c}
	switch e.events.offer(ev, c.Msg.Size()) {
	case full:
		e.mgr.rejectOverloaded(e.Term, &ev)
	case closed:
		e.mgr.Held.Hold(c)
	case taken:
	}
}

const (
	// maxInterestWaits bounds the requests of a group in deferForInterest, and interestWait the time that each spends there.
	// Beyond either, a request is answered from what the link knows.
	maxInterestWaits = 256
	interestWait     = 250 * time.Millisecond
)

// deferForInterest puts off a request whose reply depends on the subscribers of a push consumer, for one round trip of the
// link. Subscriptions and requests arrive on different connections, and a client that unsubscribes and binds again must
// not be told that the consumer is still bound. It returns false if the request is to be handled now.
func (e *Engine) deferForInterest(st *stream, c *request.Call) bool {
	asks := c.Req.Verb == jsapi.VerbConsumerInfo || c.Req.Verb == jsapi.VerbConsumerCreate ||
		c.Req.Verb == jsapi.VerbConsumerDurableCreate
	if !asks || c.InterestKnown || !st.consumers.IsPush(c.Req.Consumer) ||
		e.interestWaits.Load() >= maxInterestWaits {
		return false
	}
	c.InterestKnown = true
	e.interestWaits.Add(1)
	link := st.account.Link
	e.tasks.Go(func() {
		defer e.interestWaits.Add(-1)
		ctx, cancel := context.WithTimeout(e.ctx, interestWait)
		defer cancel()
		_ = link.Flush(ctx) // if the link is down or slow, use what it knows now
		ev := event{kind: evAPI, call: c}
		switch e.events.offer(ev, ev.size()) {
		case full:
			e.mgr.rejectOverloaded(e.Term, &ev)
		case closed:
			e.mgr.Held.Hold(c)
		case taken:
		}
	})
	return true
}
