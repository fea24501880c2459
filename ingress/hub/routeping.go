package hub

import "time"

// latePings is how many unanswered pings show that a route's replies are late. A silent route takes two intervals to
// reach it, so it is never mistaken for a busy one.
const latePings = 3

// keepBusyRoutes runs until the hub stops. nats-server closes a route whose pings are not answered, but under a flood
// pings and replies wait behind the queued messages, and all of those would be lost.
func (h *Hub) keepBusyRoutes() {
	tick := time.NewTicker(routePingInterval / 2)
	defer tick.Stop()
	for {
		select {
		case <-h.ctx.Done():
			return
		case <-tick.C:
		}
		routes, _ := routeStatesOf(h.srv) // without them, nats-server's own check applies
		for _, r := range routes {
			r.forgetPingsIfHeard(time.Now())
		}
	}
}

// forgetPingsIfHeard takes a recent message or ping of the other server for a reply.
func (r *routeState) forgetPingsIfHeard(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if *r.pingsOut >= latePings && now.Sub(*r.heard) < routePingInterval*3/2 {
		*r.pingsOut = 0
	}
}
