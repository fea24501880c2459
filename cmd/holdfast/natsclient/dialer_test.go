package natsclient

import (
	"net/url"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
)

func TestConfiguredServersComeBeforeEachAnnouncedOne(t *testing.T) {
	t.Parallel()
	var pool []nats.Server
	for _, host := range strings.Fields("x A y B") {
		pool = append(pool, nats.Server{URL: &url.URL{Host: host}})
	}
	order := serverOrder{configured: []string{"A", "B"}}
	for lost, want := range map[string]string{"A": "BAyBAxBAyB", "B": "ABxAByABxA", "x": "AByABxAByA"} {
		order.last = lost
		order.restart()
		got := ""
		for i := range want {
			server, round, first := order.nextServer(pool)
			got += server.URL.Host
			if round != i/3 || first != (i%3 == 0) {
				t.Errorf("try %d is in round %d, first: %t", i, round, first)
			}
		}
		if got != want {
			t.Errorf("after losing %s the order is %s, want %s", lost, got, want)
		}
	}
}
