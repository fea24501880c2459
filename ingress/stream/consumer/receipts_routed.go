package consumer

import (
	"slices"
	"time"
)

// routedDelay is how long the end of a subscription may take to become known over a route.
const routedDelay = 250 * time.Millisecond

// RoutedSubscription is a route's subscription to the inbox of a worker.
type RoutedSubscription struct {
	Account, Inbox string
	Subscription   any
	// Open asks for the count of the worker's subscription even if that has not ended.
	Open bool
}

// routedReceipt holds deliveries that the hub has passed to a route. The subscription of the route began after the
// worker's, so the worker's count is no lower unless messages were lost. It may be higher; see offsets.
type routedReceipt struct {
	receipt

	subscription any
	at           time.Time
}

// followRoute checks later whether deliveries reached their worker on another node.
func (e *Scheduler) followRoute(subscription any, r receipt) {
	for len(r.sent) > 0 && r.sent[len(r.sent)-1].isStatus() {
		r.sent = r.sent[:len(r.sent)-1]
	}
	if len(r.sent) == 0 {
		return
	}
	if len(e.routed) == 0 {
		e.Later(routedDelay, e.checkRouted)
	}
	e.routed = append(e.routed, routedReceipt{r, subscription, time.Now()})
}

// checkRouted takes back the deliveries that a worker's node received after the worker had unsubscribed.
func (e *Scheduler) checkRouted() {
	var doubtful []routedReceipt
	var ended []RoutedSubscription
	n := 0
	for ; n < len(e.routed) && time.Since(e.routed[n].at) >= routedDelay; n++ {
		r := e.routed[n]
		last := r.sent[len(r.sent)-1]
		if last.c.jobs == nil && !last.c.machine.Awaits(last.seq, last.consumerSeq) {
			continue
		}
		if _, reachable := last.c.set.out.FindReceiver(r.inbox); !reachable {
			doubtful = append(doubtful, r)
			account := last.c.set.Row.Account
			ended = append(ended, RoutedSubscription{Account: account, Inbox: r.inbox, Subscription: r.subscription})
		}
	}
	e.routed = slices.Delete(e.routed, 0, n)
	if len(e.routed) > 0 {
		e.Later(routedDelay/5, e.checkRouted)
	}
	e.cfg.AskReceived(ended, func(received map[int]uint64) {
		for i, r := range doubtful {
			count, known := received[i]
			for position, d := range r.sent {
				if known && count <= e.offsets.of(r.subscription)+r.count+uint64(position) {
					d.takeBack()
				}
			}
		}
	})
}
