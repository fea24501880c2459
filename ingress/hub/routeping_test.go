package hub

import (
	"fmt"
	"net"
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

// The peer never replies to a ping. It sends a message instead, as if its replies were queued behind a flood.
func TestABusyRouteOutlivesItsUnansweredPings(t *testing.T) {
	t.Parallel()
	const allowed = 20
	h := routed(t, "a", Config{
		ConfigFile: write(t, "hub.conf", fmt.Sprintf(`cluster { ping_interval: "100ms", ping_max: %d }`, allowed)),
	})
	conn, err := net.Dial("tcp", h.RouteAddr())
	if err != nil {
		t.Fatal(err)
	}
	peer := newRawPeer(t, conn)
	peer.send(`CONNECT {"name":"X","cluster":"c"}`, `INFO {"server_id":"X","server_name":"x","route_pool_size":3}`)
	for i := range 2 * allowed {
		if _, err := peer.await("PING"); err != nil {
			t.Fatalf("the route was closed after %d pings: %v", i, err)
		}
		peer.send("RMSG $G x 0", "")
	}
}
