package hub

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// remoteFlood connects two hubs and returns the second, whose own client subscribes and handles nothing before release
// is closed. publish sends it messages of 1 MiB from the first.
func remoteFlood(t *testing.T, release <-chan struct{}) (h *Hub, publish func(n int), got *atomic.Int64) {
	t.Helper()
	from, h := routed(t, "a", Config{}), routed(t, "b", Config{})
	setPeers(t, from, from, h)
	setPeers(t, h, from, h)
	waitUp(t, from, h)
	got = count(t, ownClient(t, h, globalAccount), "x", release)
	poll.Within(t, testTimeout, "the subscription crosses the route", func() bool { return from.Subscribed(globalAccount, "x") })
	user, body := connect(t, from.ClientURL()), make([]byte, 1<<20)
	return h, func(n int) {
		for range n {
			if err := user.Publish("x", body); err != nil {
				t.Fatal(err)
			}
		}
		if err := user.Flush(); err != nil {
			t.Fatal(err)
		}
	}, got
}

func TestHeldRouteIsNotRead(t *testing.T) {
	t.Parallel()
	h, publish, got := remoteFlood(t, nil)
	routes, err := routeStatesOf(h.srv)
	if err != nil || len(routes) == 0 {
		t.Fatalf("%d routes: %v", len(routes), err)
	}
	var holds []func()
	for _, r := range routes {
		holds = append(holds, r.hold(time.Minute))
	}
	const sent = 8
	publish(sent)
	if n := got.Load(); n > 0 {
		t.Errorf("%d messages passed a held route", n)
	}
	for _, release := range holds {
		release()
	}
	poll.Within(t, testTimeout, "every message arrives", func() bool { return got.Load() == sent })
}

func TestBacklogHoldsTheRouteThatFeedsIt(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	h, publish, got := remoteFlood(t, release)
	own, _ := h.own.client(globalAccount)
	var sent int64
	for ; own.backlog() <= minRouteBacklog; sent++ {
		publish(1)
	}
	h.holdRoutes(own) // as the reader does, which this test blocks
	poll.Within(t, testTimeout, "the route is held", func() bool {
		publish(1)
		sent++
		return h.PublisherPauses() > 0
	})
	close(release)
	poll.Within(t, testTimeout, "every message arrives", func() bool { return got.Load() == sent })
	poll.Within(t, testTimeout, "the holds end", func() bool { return !h.throttle.holding.Load() })
}
