package hub

import (
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

const (
	// minRouteBacklog is the least value of Config.RouteBacklog that has an effect.
	minRouteBacklog = 2 * clientBacklog
	// routeStep is how many bytes a route may add to such a backlog between two holds.
	routeStep = 1 << 20
	// maxRouteHold bounds one hold, during which nothing is sent on the route either.
	maxRouteHold = 100 * time.Millisecond
)

// holdRoutes is the back-pressure on other nodes. nats-server never stalls a route, so their publishers could fill this
// node's memory. While one of our client connections is far behind, the hub therefore holds the lock of each route that
// keeps bringing data. Its read loop waits for that lock, and the backlog moves to the other node, which pauses its
// publishers.
func (h *Hub) holdRoutes(behind ownConn) {
	limit := max(h.plan.cfg.RouteBacklog, minRouteBacklog)
	if behind.backlog() <= limit || h.throttle.holding.Swap(true) {
		return
	}
	go func() {
		defer h.throttle.holding.Store(false)
		tick := time.NewTicker(throttlePoll)
		defer tick.Stop()
		// A hold is ended by a timer too, because reading the backlog takes a lock whose holder may be waiting for it.
		var holds []func()
		routes, err := routeStatesOf(h.srv)
		if err != nil {
			h.log.Warn("cannot slow down the routes", zap.Error(err))
		}
		for ; h.ctx.Err() == nil && h.srv.GetClient(behind.id) != nil && behind.backlog() > limit/2; <-tick.C {
			for _, r := range routes {
				if received := atomic.LoadInt64(r.inBytes); received-r.heldAt >= routeStep {
					r.heldAt = received
					holds = append(holds, r.hold(maxRouteHold))
					h.throttle.pauses.Add(1)
				}
			}
		}
		for _, release := range holds {
			release()
		}
	}()
}

// hold stops the route until release is called or the limit has passed.
func (r *routeState) hold(limit time.Duration) (release func()) {
	r.mu.RLock()
	release = sync.OnceFunc(r.mu.RUnlock)
	time.AfterFunc(limit, release)
	return release
}
