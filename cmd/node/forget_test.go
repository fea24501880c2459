package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestNodesThatAreGoneLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(c *Config) { c.Membership.ReapAfter = time.Millisecond })
	put(t, n, foundersKey, []string{"gone0", n.cfg.NodeID})
	for i := range 20 {
		id := fmt.Sprint("gone", i)
		put(t, n, replication.NodeKey(id), replication.NodeRow{ID: id})
		n.heard.Store(id, "")
		n.told.Store(id, "")
		n.host.Transport().Meet(id)
	}
	wait(t, func() bool {
		left := len(n.host.Transport().Peers())
		n.meta.Scan(replication.NodePrefix+"gone", func(record.MetaRow) bool { left++; return true })
		n.heard.Range(func(_, _ any) bool { left++; return true })
		n.told.Range(func(_, _ any) bool { left++; return true })
		return left == 0
	})
	initial, _, err := replication.Row[[]string](n.host.Meta(), foundersKey)
	if err != nil || !slices.Equal(initial, []string{n.cfg.NodeID}) {
		t.Errorf("initial voters are %q, %v", initial, err)
	}
	if !n.forgotten("gone0") || n.forgotten(n.cfg.NodeID) {
		t.Errorf("known nodes are %v", n.scaling.known.Load())
	}
}

func TestStoppingNodeIsNotReady(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	n.retire(t.Context())
	if why := n.Readiness(); !slices.Contains(why, "the node is stopping") {
		t.Errorf("reasons are %q", why)
	}
}
