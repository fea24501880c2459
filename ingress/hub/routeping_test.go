package hub

import (
	"sync"
	"testing"
	"time"
)

func TestOnlyARouteThatIsHeardMayAnswerPingsLate(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, c := range []struct {
		pings  int
		silent time.Duration
		want   int
	}{{latePings, 0, 0}, {latePings + 1, time.Second, 0}, {latePings, 2 * time.Second, latePings}, {1, 0, 1}} {
		r := routeState{mu: new(sync.RWMutex), pingsOut: new(c.pings), heard: new(now.Add(-c.silent))}
		if r.forgetPingsIfHeard(now); *r.pingsOut != c.want {
			t.Errorf("%+v: %d pings are unanswered", c, *r.pingsOut)
		}
	}
}

func TestHubForgetsTheLatePingsOfABusyRoute(t *testing.T) {
	t.Parallel()
	conf := write(t, "hub.conf", `cluster { ping_interval: "1h", ping_max: 10 }`) // so that no reply clears them
	a, b := routed(t, "a", Config{ConfigFile: conf}), routed(t, "b", Config{ConfigFile: conf})
	setPeers(t, a, a, b)
	setPeers(t, b, a, b)
	waitUp(t, a, b)
	routes, err := routeStatesOf(a.srv)
	if err != nil || len(routes) == 0 {
		t.Fatalf("%d routes: %v", len(routes), err)
	}
	r := routes[0]
	r.mu.Lock()
	*r.pingsOut = latePings
	r.mu.Unlock()
	eventually(t, "the pings are forgotten", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		*r.heard = time.Now()
		return *r.pingsOut == 0
	})
}
