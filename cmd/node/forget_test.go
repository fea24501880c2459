package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/nodetest"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestNodesThatAreGoneLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(c *Config) { c.Membership.ReapAfter = time.Millisecond })
	nodetest.Put(t, n.host, cluster.InitialVotersKey, []string{"gone0", n.cfg.NodeID})
	for i := range 20 {
		id := fmt.Sprint("gone", i)
		nodetest.Put(t, n.host, replication.NodeKey(id), replication.NodeRow{ID: id})
		n.peers.SetAddress(id, "127.0.0.1:1")
		n.host.Transport().Meet(id)
	}
	wait(t, func() bool {
		left := len(n.host.Transport().Peers())
		n.meta.Scan(replication.NodePrefix+"gone", func(record.MetaRow) bool { left++; return true })
		for i := range 20 {
			if _, ok := n.peers.Resolve(fmt.Sprint("gone", i)); ok {
				left++
			}
		}
		return left == 0
	})
	initial, _, err := replication.Row[[]string](n.host.Meta(), cluster.InitialVotersKey)
	if err != nil || !slices.Equal(initial, []string{n.cfg.NodeID}) {
		t.Errorf("initial voters are %q, %v", initial, err)
	}
	if !n.peers.Forgotten("gone0") || n.peers.Forgotten(n.cfg.NodeID) {
		t.Error("only the nodes that are gone should be forgotten")
	}
}

func TestStoppingNodeIsNotReady(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	n.state.BeginStop()
	if why := n.Readiness(); !slices.Contains(why, "the node is stopping") {
		t.Errorf("reasons are %q", why)
	}
}
