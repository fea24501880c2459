package attach

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// Four nodes hold three copies of four groups, so each node lacks a group, and each group a node.
func TestGroupsFollowTheUplinksOfTheirHolders(t *testing.T) {
	if !soak {
		t.Skip("waits for placement; set SOAK=1")
	}
	t.Parallel()
	theirs := startServers(t, external.JetStreamOff, 1, unadvertised)
	paths := make(map[string]*proxy.Proxy)
	ours := testcluster.Start(t, 3, testcluster.Options{Gossip: true, Configure: func(cfg *node.Config) {
		paths[cfg.NodeID] = proxy.Start(t, theirs.Servers[0].Leaf)
		cfg.Copies, cfg.Groups, cfg.PlacementTuning, cfg.Membership.Stable = 3, 4, "stable=200ms", time.Second
		cfg.BootstrapExpect, cfg.NATSLeafURL = 3, theirs.LeafURL(paths[cfg.NodeID].Addr())
	}})
	ours.Add(new(ours.Config("n4")))
	check(t, ours.Start(bounded(t)))
	for _, n := range ours.Nodes {
		poll.For(t, n.ID()+" lacks one group", func() bool {
			var held []json.RawMessage
			return ours.Admin(n.ID(), http.MethodGet, "/raft", &held) == nil && len(held) == 4
		})
	}

	js := open(t, theirs.Connect(t, theirs.Servers[0]), "")
	var awaits []func(string)
	for i := range 4 {
		_, consumer := workQueue(t, js, fmt.Sprint("S", i), fmt.Sprint("s", i))
		awaits = append(awaits, consume(t, consumer))
	}
	everyQueueWorks := func(text string) {
		t.Helper()
		for i, await := range awaits {
			testcluster.Publish(t, js, fmt.Sprint("s", i), text)
			await(text)
		}
	}
	everyQueueWorks("before")
	for _, n := range ours.Nodes[:2] { // every group keeps at least one attached holder
		paths[n.ID()].Close()
		awaitNotReady(t, n, "connection refused")
	}
	everyQueueWorks("after the detachment")
}
