package ingress

import (
	"bytes"
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// resumePush loads the streams that have push consumers at the start of a term: no request would. So it does with
// job queues, whose leases expire. It waits until the hub has the subscriptions for their acks.
// It does not run on the engine's goroutine.
func (e *engine) resumePush() {
	found := make(map[record.StreamID]struct{})
	err := e.rows.All(func(id record.StreamID, description []byte, _ *record.StreamState) {
		if bytes.Contains(description, []byte(`"`+jsapi.MetaJobs+`":`)) {
			found[id] = struct{}{}
		}
	}, func(id record.StreamID, description []byte) {
		if bytes.Contains(description, []byte(`"deliver_subject":`)) { // a false match only loads a stream early
			found[id] = struct{}{}
		}
	})
	if err != nil {
		e.Post(func() { e.Planner.Fatal(err) })
		return
	}
	if len(found) == 0 {
		return
	}
	select {
	case <-e.serving:
	case <-e.ctx.Done():
		return
	}
	e.Post(func() {
		e.pushing = found
		for id := range found {
			if st := e.streams[id]; st != nil {
				e.loadForPush(st)
			}
		}
	})
}

// loadForPush loads a stream that resumePush has found, once its directory row is known.
func (e *engine) loadForPush(st *stream) {
	if _, found := e.pushing[st.Row.ID]; found && st.Row.Phase == record.StreamLive {
		delete(e.pushing, st.Row.ID)
		e.load(st)
	}
}

const (
	// maxInterestWaits bounds the requests of a group in awaitInterest, and interestWait the time that each spends there.
	// Beyond either, a request is answered from what the link knows.
	maxInterestWaits = 256
	interestWait     = 250 * time.Millisecond
)

// awaitInterest puts off a request whose reply depends on the subscribers of a push consumer, for one round trip of the
// link. Subscriptions and requests arrive on different connections, and a client that unsubscribes and binds again must
// not be told that the consumer is still bound. It returns false if the request is to be handled now.
func (e *engine) awaitInterest(st *stream, c *request.Call) bool {
	l, ok := st.acct.Link.(ports.Flusher)
	asks := c.Req.Verb == jsapi.VerbConsumerInfo || c.Req.Verb == jsapi.VerbConsumerCreate ||
		c.Req.Verb == jsapi.VerbConsumerDurableCreate
	if !ok || !asks || c.InterestKnown || !st.consumers.IsPush(c.Req.Consumer) ||
		e.interestWaits.Load() >= maxInterestWaits {
		return false
	}
	c.InterestKnown = true
	e.interestWaits.Add(1)
	e.tasks.Go(func() {
		defer e.interestWaits.Add(-1)
		ctx, cancel := context.WithTimeout(e.ctx, interestWait)
		defer cancel()
		_ = l.Flush(ctx) // a link that is down or slow has no better answer
		ev := event{kind: evAPI, call: c}
		switch e.q.offer(ev, ev.size()) {
		case full:
			e.srv.overloaded(e.Term, &ev)
		case closed:
			e.srv.held.Hold(c)
		case taken:
		}
	})
	return true
}
