package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/nodetest"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestReasonsAreComparedWithoutDigits(t *testing.T) {
	t.Parallel()
	first := withoutDigits("n4/a is not a voter yet: it is 83722 entries behind")
	next := "n4/a is not a voter yet: it is 9 entries behind"
	if first != withoutDigits(next) {
		t.Errorf("%q and %q are two reasons", first, withoutDigits(next))
	}
	if other := withoutDigits("n4/a is not a voter yet: it is receiving a snapshot"); other == first {
		t.Errorf("%q is the same reason", other)
	}
}

// running is the State of a node that is ready.
type running struct{}

func (running) Started() time.Time { return time.Time{} }
func (running) Transition() string { return "" }

// withSpace is the Transfers of a single node that has free disk space.
type withSpace struct{ Transfers }

func (withSpace) LowDisk(string) (low, known bool) { return false, true }

func (withSpace) SlowDisk(node string) bool { return node == "slow" }

func (withSpace) HasRoute(node string) bool { return node != "unrouted" }

func TestANodeWithoutARouteOrWithASlowDiskGetsNoGroupForBalance(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	host, tasks := nodetest.Host(t, cfg)
	c := New(cfg, cluster.NewView(cfg, host, cluster.NewPeers(cfg), tasks), nil, withSpace{}, running{})
	if got := c.eligibleLeaders([]string{"n1", "unrouted", "slow", "n3"}, time.Now()); fmt.Sprint(got) != "[n1 n3]" {
		t.Errorf("eligible: %v", got)
	}
}

func TestNodesThatAreGoneLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	cfg.Membership.ReapAfter = time.Millisecond
	host, tasks := nodetest.Cluster(t, cfg)
	view, no := cluster.NewView(cfg, host, cluster.NewPeers(cfg), tasks), func() bool { return false }
	surveyor := cluster.NewSurveyor(view, no, no)
	surveyor.HandleCalls()
	c := New(cfg, view, surveyor, withSpace{}, running{})
	nodetest.Put(t, c.host, cluster.InitialVotersKey, []string{"gone0", c.cfg.NodeID})
	for i := range 20 {
		id := fmt.Sprint("gone", i)
		nodetest.Put(t, c.host, replication.NodeKey(id), replication.NodeRow{ID: id})
		c.peers.SetAddress(id, "127.0.0.1:1")
		c.host.Transport().Meet(id)
	}
	tasks.Go(c.Run)
	poll.Until(t, func() bool {
		left := len(c.host.Transport().Peers())
		c.meta.Scan(replication.NodePrefix+"gone", func(record.MetaRow) bool { left++; return true })
		for i := range 20 {
			if _, ok := c.peers.Resolve(fmt.Sprint("gone", i)); ok {
				left++
			}
		}
		return left == 0
	})
	initial, _, err := replication.Row[[]string](c.host.Meta(), cluster.InitialVotersKey)
	if err != nil || !slices.Equal(initial, []string{c.cfg.NodeID}) {
		t.Errorf("initial voters are %q, %v", initial, err)
	}
	if !c.peers.Forgotten("gone0") || c.peers.Forgotten(c.cfg.NodeID) {
		t.Error("only the nodes that are gone should be forgotten")
	}
}

func TestMetadataGroupKeepsItsMembersUntilTheBootstrapEnds(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	host, tasks := nodetest.Host(t, cfg)
	if err := host.Bootstrap([]replication.Founder{{Node: cfg.NodeID, Incarnation: host.Incarnation()}}); err != nil {
		t.Fatal(err)
	}
	c := New(cfg, cluster.NewView(cfg, host, cluster.NewPeers(cfg), tasks), nil, nil, running{})
	joining := replication.NodeRow{ID: "n2", Servers: map[uint32]string{replication.Metadata: "n2/1"}}
	nodetest.Put(t, host, replication.NodeKey("n2"), joining)
	nodetest.Put(t, host, cluster.MembershipKey, membership.Desired{Voters: []string{cfg.NodeID}, Followers: []string{"n2"}})
	metadata := host.Group(replication.Metadata)
	if change := c.changeGroup(t.Context(), metadata); change != membership.None {
		t.Fatalf("before the cluster has an ID: %v", change)
	}
	if err := host.MintCluster(t.Context()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, func() bool { return c.changeGroup(t.Context(), metadata) == membership.AddFollower })
}

func TestBalanceWaitsForTheHandoverOfAStreamMove(t *testing.T) {
	t.Parallel()
	b, now := newBalancer(), time.Now()
	for i, round := range []struct {
		after  time.Duration
		moving map[uint32]bool
		waits  bool
	}{
		{0, nil, false},
		{time.Minute, map[uint32]bool{1: true}, true},
		{time.Minute, nil, true},
		{afterMoveWait - 1, nil, true},
		{1, nil, false},
	} {
		now = now.Add(round.after)
		b.observeMoves(round.moving, now)
		if _, waits := b.moved[1]; waits != round.waits {
			t.Errorf("round %d: waits is %v", i, waits)
		}
	}
}

func TestAReplacementWaitsForTheVoteOfASilentVoterThatGossipStillLists(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	host, tasks := nodetest.Cluster(t, cfg)
	view := cluster.NewView(cfg, host, cluster.NewPeers(cfg), tasks)
	desired := record.MetaWrite{Key: cluster.MembershipKey, Value: []byte(`{"voters":["a","b","c"],"followers":["new"]}`)}
	poll.For(t, "the desired members", func() error { return view.Meta.Write(t.Context(), nil, []record.MetaWrite{desired}) })
	poll.For(t, "the view", func() bool {
		got, _ := view.Desired()
		return got.Has("new")
	})
	nodes := []membership.Node{{ID: "new", Alive: true}}
	for _, id := range []string{"a", "b", "c"} {
		nodes = append(nodes, membership.Node{ID: id, Alive: true, For: time.Minute})
	}
	c := New(cfg, view, nil, withSpace{}, running{})
	for _, silent := range []bool{false, true} {
		got := c.describePendingChange("new", nodes, &cluster.Survey{Unreachable: map[string]bool{"c": silent}})
		if (got == "this node is about to become a voter") != silent {
			t.Errorf("silent: %t; got %q", silent, got)
		}
	}
}
