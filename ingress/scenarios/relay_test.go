package scenarios_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// relayCluster is three nodes whose gets go to the leader alone. The first leads, and stream S has one message.
type relayCluster struct {
	nodes [3]*node
	down  atomic.Bool // calls between nodes fail
}

func inRelayCluster(t *testing.T, f func(*relayCluster)) {
	t.Helper()
	c := new(relayCluster)
	var ready atomic.Bool
	cfg := Config{
		ReadIndex: func(context.Context, uint32) error { return nil }, RepliesWithoutLeader: func() bool { return false },
	}
	cfg.RelayGets = func(_ context.Context, to string, group uint32, page []byte) error {
		for i := 0; ready.Load() && !c.down.Load() && i < len(c.nodes); i++ {
			if c.nodes[i].Name == to {
				return c.nodes[i].Server.ServeGets(group, page) //nolint:contextcheck // the gets outlive the call
			}
		}
		return record.ErrNotLeader
	}
	inWorld(t, cfg, func(_ *testing.T, n *node) {
		c.nodes = [3]*node{n, n.addNode("n2", cfg), n.addNode("n3", cfg)}
		ready.Store(true)
		n.CreateStream(m{"allow_direct": true})
		n.Publish("s.a", "", "x")
		pass(5 * time.Second)
		f(c)
	})
}

// attracts reports whether the gets of other nodes are routed to n.
func (n *node) attracts() bool { return n.Hub.Client.Inject(Msg{Subject: directS + ".s.a"}) > 1 }

// get sends a request as a client of one node, and routes it as the hubs do.
func (c *relayCluster) get(origin int, subject string) string {
	inbox := c.nodes[0].NewInbox()
	for i, n := range c.nodes {
		if i == origin || n.attracts() {
			n.Hub.Client.Inject(Msg{Subject: subject, Reply: inbox})
		}
	}
	synctest.Wait()
	return inbox
}

// want checks the replies of each node.
func (c *relayCluster) want(inbox string, replies ...string) {
	c.nodes[0].T.Helper()
	for i, n := range c.nodes {
		n.wantDirect(inbox, replies[i])
	}
}

func TestHeldGetsReachTheNextLeaderOnce(t *testing.T) {
	t.Parallel()
	inRelayCluster(t, func(c *relayCluster) {
		const key, absent = directS + ".s.a", "$JS.API.DIRECT.GET.none.s.a"
		n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
		answered, unknown := c.get(2, key), c.get(2, absent)
		pass(time.Second)
		n1.Crash()
		held, heldByNext, heldUnknown := c.get(2, key), c.get(1, key), c.get(2, absent)
		pass(2 * time.Second)
		c.down.Store(true)
		n2.TakeOver(n1.Node)
		pass(time.Second)
		c.down.Store(false)
		early := c.get(2, key) // its node does not know yet that the new leader receives it
		pass(10 * time.Second)

		c.want(answered, "1", "", "")
		c.want(unknown, "503", "", "")
		c.want(held, "", "1", "")
		c.want(heldUnknown, "", "503", "")
		c.want(heldByNext, "", "1", "")
		c.want(early, "", "1", "")
		if n1.attracts() || !n2.attracts() || n3.attracts() {
			n1.T.Error("want the gets to be routed to the new leader alone")
		}
	})
}

func TestGetWithoutALeaderIsRejectedByItsNode(t *testing.T) {
	t.Parallel()
	inRelayCluster(t, func(c *relayCluster) {
		c.nodes[0].Crash()
		inbox := c.nodes[2].Send(directS+".s.a", "", "")
		pass(keepFor + time.Second)
		c.want(inbox, "", "", "500 no leader was reachable for 30s; the request may or may not have been executed, "+
			"check the result and retry")
	})
}
