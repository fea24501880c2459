package consumer

import (
	"maps"
	"slices"
)

// offsets finds out how many messages a worker on another node has received that did not come from this hub: those of
// earlier leaders, and the statuses of its own node. Most workers keep one subscription for life, so without that number
// any leader change would hide their lost deliveries from checkRouted.
//
// The worker's count is read before the route's, so messages in transit can only make the result too low, which is safe.
type offsets struct {
	e       *Scheduler
	known   map[any]*offset // by the subscription of the route
	pending []*offset       // a measurement is scheduled unless it is empty
	kept    int             // len(known) after the last sweep
}

type offset struct {
	RoutedSubscription // with the inbox of the latest pull
	out                Receivers

	messages          uint64
	measured, pending bool
}

// notePull is called for a pull whose deliveries need an ack.
func (s *offsets) notePull(out Receivers, account, inbox string) {
	subscription, _ := out.FindReceiver(inbox)
	if subscription == nil || !out.Routed(subscription) {
		return
	}
	o := s.known[subscription]
	if o == nil {
		s.sweep()
		o = &offset{out: out}
		o.Account, o.Subscription = account, subscription
		o.Open = true
		s.known[subscription] = o
	}
	o.Inbox = inbox
	if o.measured || o.pending {
		return
	}
	if len(s.pending) == 0 {
		s.e.Later(routedDelay, s.measure) // the worker's node has seen the pull by then
	}
	o.pending = true
	s.pending = append(s.pending, o)
}

// measure asks the workers' nodes. A worker without a reply is asked about again after its next pull.
func (s *offsets) measure() {
	asked := slices.DeleteFunc(s.pending, func(o *offset) bool {
		current, _ := o.out.FindReceiver(o.Inbox)
		if current != o.Subscription { // as after a fetch, which has a subscription of its own
			delete(s.known, o.Subscription)
		}
		return current != o.Subscription
	})
	s.pending = nil
	subscriptions := make([]RoutedSubscription, len(asked))
	for i, o := range asked {
		o.pending = false
		subscriptions[i] = o.RoutedSubscription
	}
	s.e.cfg.AskReceived(subscriptions, func(received map[int]uint64) {
		for i, o := range asked {
			if count, ok := received[i]; ok {
				o.messages, o.measured = count-min(count, o.out.Received(o.Subscription)), true
			}
		}
	})
}

// of returns the offset of a route's subscription, or 0 if it is unknown.
func (s *offsets) of(subscription any) uint64 {
	if o := s.known[subscription]; o != nil {
		return o.messages
	}
	return 0
}

// sweep forgets the subscriptions that have ended, whenever the known ones have doubled. It keeps them for one more sweep,
// because checkRouted needs those that have just ended.
func (s *offsets) sweep() {
	const least = 64
	if len(s.known) < max(2*s.kept, least) {
		return
	}
	s.kept = 0
	maps.DeleteFunc(s.known, func(subscription any, o *offset) bool {
		wasOpen := o.Open
		current, _ := o.out.FindReceiver(o.Inbox)
		o.Open = current == subscription
		if o.Open {
			s.kept++
		}
		return !wasOpen && !o.Open
	})
	s.kept = max(s.kept, len(s.known)*2/3)
}
