package bootstrap

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/nodetest"
)

// TestGroupMismatchIsLoggedOnce checks that a mismatch is logged again only when it changes.
func TestGroupMismatchIsLoggedOnce(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zapcore.WarnLevel)
	b := &Bootstrapper{log: zap.New(core)}
	for _, c := range []struct {
		groups map[string]int
		want   string // empty: they agree
	}{
		{map[string]int{"n1": 2}, ""},
		{map[string]int{"n1": 2, "n2": 2}, ""},
		{map[string]int{"n1": 2, "n2": 1}, "n1 has 2, n2 has 1;"},
		{map[string]int{"n1": 2, "n2": 1, "n3": 3}, "n1 has 2, n2 has 1, n3 has 3;"},
		{map[string]int{"n1": 2, "n2": 2}, ""},
		{map[string]int{"n1": 2, "n2": 1}, "n1 has 2, n2 has 1;"},
	} {
		for range 3 {
			if got := b.checkGroupCounts(c.groups); got != (c.want == "") {
				t.Errorf("%v: agree: %t", c.groups, got)
			}
		}
		var said []string
		for _, entry := range logs.TakeAll() {
			reason, _ := entry.ContextMap()["reason"].(string)
			said = append(said, reason)
		}
		if c.want == "" && len(said) == 0 {
			continue
		}
		if len(said) != 1 || !strings.Contains(said[0], c.want) || !strings.Contains(said[0], "same --groups") {
			t.Errorf("%v: said %q, want %q once", c.groups, said, c.want)
		}
	}
}

// TestOtherWaitingNodes checks that failed nodes, joining nodes and members of a cluster do not count.
func TestOtherWaitingNodes(t *testing.T) {
	t.Parallel()
	b := &Bootstrapper{cfg: &config.Settings{Config: config.Config{NodeID: "n1"}}}
	b.peers = cluster.NewPeers(b.cfg)
	tags := discovery.Tags{Expect: 3}
	b.peers.Update([]discovery.Member{
		{NodeID: "n1", Status: discovery.Alive, Tags: tags},
		{NodeID: "n2", Status: discovery.Alive, Tags: tags},
		{NodeID: "gone", Status: discovery.Failed, Tags: tags},
		{NodeID: "joins", Status: discovery.Alive},
		{NodeID: "member", Status: discovery.Alive, Tags: discovery.Tags{Expect: 3, ClusterID: "c"}},
	})
	if got := b.otherWaitingNodes(); !slices.Equal(got, []string{"n2"}) {
		t.Errorf("%q, want n2 alone", got)
	}
	b = &Bootstrapper{cfg: &config.Settings{Config: config.Config{NodeID: "n1"}, FixedPeers: map[string]string{"n1": "a", "n2": "b"}}}
	b.peers = cluster.NewPeers(b.cfg)
	if got := b.otherWaitingNodes(); !slices.Equal(got, []string{"n2"}) {
		t.Errorf("fixed: %q, want n2 alone", got)
	}
}

// TestVotersFromGossip checks that a bootstrap needs all expected nodes, and that any live member of a cluster prevents
// it.
func TestVotersFromGossip(t *testing.T) {
	t.Parallel()
	member := func(id string, expect int, cluster string) discovery.Member {
		return discovery.Member{NodeID: id, Status: discovery.Alive, Tags: discovery.Tags{
			Expect: expect, ClusterID: cluster, Incarnations: id + "-i",
		}}
	}
	three := []discovery.Member{member("n3", 3, ""), member("n1", 3, ""), member("n2", 3, "")}
	with := func(m discovery.Member) []discovery.Member { return append(slices.Clone(three), m) }
	left := member("n0", 0, "c")
	left.Status = discovery.Failed
	for _, c := range []struct {
		name    string
		members []discovery.Member
		want    string
	}{
		{"all", three, "[{n1 n1-i} {n2 n2-i} {n3 n3-i}]"},
		{"one is missing", three[:2], "[]"},
		{"one joins", with(member("n0", 0, "")), "[{n1 n1-i} {n2 n2-i} {n3 n3-i}]"},
		{"one expects another number", with(member("n0", 5, "")), "[]"},
		{"one is a member", with(member("n0", 3, "c")), "[]"},
		{"one is a member that expected nobody", with(member("n0", 0, "c")), "[]"},
		{"a member is gone", with(left), "[{n1 n1-i} {n2 n2-i} {n3 n3-i}]"},
	} {
		b := &Bootstrapper{cfg: &config.Settings{Config: config.Config{BootstrapExpect: 3, MaxVoters: 5}}, log: zap.NewNop()}
		b.peers = cluster.NewPeers(b.cfg)
		b.peers.Update(c.members)
		if got := fmt.Sprint(b.votersFromGossip(t.Context())); got != c.want {
			t.Errorf("%s: founders %s, want %s", c.name, got, c.want)
		}
	}
}

func TestAMemberThatIsDownStillRulesOutABootstrap(t *testing.T) {
	t.Parallel()
	cfg := nodetest.Settings(t)
	cfg.BootstrapExpect = 3
	host, tasks := nodetest.Host(t, cfg)
	gossip, err := discovery.Start(tasks.Context(), discovery.Config{
		NodeID: cfg.NodeID, BindAddr: cfg.SerfListen, Tags: discovery.Tags{NodeID: cfg.NodeID}, Logger: cfg.Logger,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer gossip.Shutdown()
	peers := cluster.NewPeers(cfg)
	peers.SetGossip(gossip)
	b := New(cfg, cluster.NewView(cfg, host, peers, tasks), nil)
	if got := b.listBlockers(); len(got) > 0 {
		t.Errorf("blockers of a node that has seen no member: %q", got)
	}

	peers.Update([]discovery.Member{{NodeID: "n2", Status: discovery.Failed, Tags: discovery.Tags{ClusterID: "c"}}})
	if got := strings.Join(b.listBlockers(), "; "); !strings.Contains(got, "n2 belongs to a cluster") {
		t.Errorf("blockers: %q", got)
	}
	if reply, err := b.onBegun(t.Context(), "", 0, nil); err != nil || string(reply) != isBlocked {
		t.Errorf("another node may bootstrap with this one: %q, %v", reply, err)
	}
}
