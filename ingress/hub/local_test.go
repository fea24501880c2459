package hub

import (
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// Pulls must reach a leader on another node, but not every node's watcher.
func TestPullWatcherStaysOffTheRoutes(t *testing.T) {
	t.Parallel()
	a, b := routed(t, "a", Config{}), routed(t, "b", Config{})
	setRoutes(t, b, a.RouteAddr())
	waitRoutes(t, a, b)
	node := connect(t, a.ClientURL())
	for _, prefix := range []string{"$JS.API", "$JS.domain.API"} {
		for _, subject := range []string{".CONSUMER.MSG.NEXT.>", ".CONSUMER.MSG.NEXT.S.*"} {
			if _, err := node.SubscribeSync(prefix + subject); err != nil {
				t.Fatal(err)
			}
		}
		poll.Within(t, testTimeout, "the leader's subscription on the other node", func() bool {
			return b.Subscribed("$G", prefix+".CONSUMER.MSG.NEXT.S.C")
		})
		if b.Subscribed("$G", prefix+".CONSUMER.MSG.NEXT.other.C") { // subscribed before the leader's
			t.Errorf("the watcher under %s reached the other node", prefix)
		}
	}
}

func TestOnlyALeaderAttractsDirectGets(t *testing.T) {
	t.Parallel()
	a, b := routed(t, "a", Config{}), routed(t, "b", Config{})
	setRoutes(t, b, a.RouteAddr())
	waitRoutes(t, a, b)
	node := connect(t, a.ClientURL())
	subscribe := func(subjects ...string) {
		for _, subject := range subjects {
			if _, err := node.SubscribeSync(subject); err != nil {
				t.Fatal(err)
			}
		}
	}
	subscribe("$JS.API.DIRECT.GET.>", "later")
	poll.Within(t, testTimeout, "a later subscription on the other node", func() bool { return b.Subscribed("$G", "later") })
	const get = "$JS.API.DIRECT.GET.KV_b.$KV.b.key"
	if b.Subscribed("$G", get) {
		t.Error("a follower's subscription reached the other node")
	}
	subscribe("$JS.API.DIRECT.GET.*.*.>")
	poll.Within(t, testTimeout, "the leader's subscription on the other node", func() bool { return b.Subscribed("$G", get) })
}
