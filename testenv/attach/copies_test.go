package attach

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// Four nodes hold three copies of four groups, so each node lacks a group, and each group a node.
func TestGroupsFollowTheUplinksOfTheirHolders(t *testing.T) {
	if !soak {
		t.Skip("waits for placement; set SOAK=1")
	}
	t.Parallel()
	theirs := startServers(t, external.JetStreamOff, 1, unadvertised)
	ports, paths := testenv.NewPorts(t), make(map[string]*proxy)
	ours, join := &testenv.Cluster{}, []string(nil)
	for i := range 4 {
		id := fmt.Sprint("n", i+1)
		paths[id] = startProxy(t, theirs.Servers[0].Leaf)
		cfg := node.Config{
			NodeID: id, DataDir: t.TempDir(), BootstrapExpect: 3, Join: join, Copies: 3, Groups: 4,
			PlacementTuning: "stable=200ms", Membership: membership.Settings{Stable: time.Second},
			NATSLeafURL: theirs.LeafURL(paths[id].addr),
		}
		for _, p := range []*string{&cfg.SerfListen, &cfg.RouteListen, &cfg.AdminListen} {
			var err error
			*p, err = ports.Address()
			check(t, err)
		}
		n, err := testenv.NewNode(cfg, ports)
		check(t, err)
		check(t, n.Start(bounded(t)))
		t.Cleanup(func() { check(t, n.Kill(context.Background())) })
		if ours.Nodes, join = append(ours.Nodes, n), []string{cfg.SerfListen}; i >= 2 {
			check(t, ours.WaitReady(bounded(t)))
		}
	}
	for _, n := range ours.Nodes {
		poll.Until(t, func() error {
			var held []json.RawMessage
			body, err := harness.Request(t.Context(), http.MethodGet, "http://"+n.Config().AdminListen+"/raft")
			if err != nil || json.Unmarshal(body, &held) != nil || len(held) != 4 {
				return fmt.Errorf("%s holds %d groups: %w", n.ID(), len(held), err)
			}
			return nil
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
			publish(t, js, fmt.Sprint("s", i), text)
			await(text)
		}
	}
	everyQueueWorks("before")
	for _, n := range ours.Nodes[:2] { // every group keeps at least one attached holder
		paths[n.ID()].close()
		awaitNotReady(t, n, "connection refused")
	}
	everyQueueWorks("after the detachment")
}
