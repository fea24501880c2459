package scenarios_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// askAll sends one request to every node, as the routes do.
func askAll(body []byte, nodes ...*node) string {
	inbox := nodes[0].NewInbox()
	for _, n := range nodes {
		n.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.INFO.S", Reply: inbox, Data: body})
	}
	return inbox
}

func TestOneNodeRejectsRequestsThatNoLeaderTakes(t *testing.T) {
	t.Parallel()
	for _, named := range []bool{true, false} {
		t.Run(fmt.Sprint("dead leader still named: ", named), func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(_ *testing.T, n1 *node) {
				n1.CreateStream(nil)
				n2 := n1.addNode("n2", Config{HoldMax: 1, RepliesWithoutLeader: func() bool { return true }})
				n3 := n1.addNode("n3", Config{HoldMax: 1, RepliesWithoutLeader: func() bool { return false }})
				n1.Crash()
				if !named {
					n1.Meta.Set(func() { delete(n1.Meta.Leaders, 1) })
				}
				held, surplus := askAll(nil, n2, n3), askAll(nil, n2, n3)
				if named { // the oldest spare makes room
					held, surplus = surplus, held
				}
				pass(overflowWait + request.RetryEvery)
				n2.WantError(surplus, jsapi.CodeClusterNotAvail, "more than 1 requests")
				n2.WantNoReply(held, "it still waits")
				pass(keepFor)
				n2.WantError(held, jsapi.CodeClusterNotAvail, "no leader was reachable for 30s")
				n3.WantNoReply(held, "n2 replies")
				n3.WantNoReply(surplus, "n2 replies")
			})
		})
	}
}

func TestOverflowIsSilentWhileTheLeaderLives(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n2 := n1.addNode("n2", Config{HoldMax: 1, RepliesWithoutLeader: func() bool { return true }})
		inboxes := []string{askAll(nil, n1, n2), askAll(nil, n1, n2)}
		pass(time.Minute)
		for _, inbox := range inboxes {
			n1.Reply(inbox)
			n2.WantNoReply(inbox, "n1 has replied")
		}
	})
}

func TestHeldRequestsAreBoundedByBytes(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n2 := n1.addNode("n2", Config{})
		for range 4 {
			askAll(make([]byte, maxHeldBytes/2), n2)
		}
		if got := n2.Server.Stats().Held; got != 2 {
			t.Errorf("%d requests are held", got)
		}
	})
}
