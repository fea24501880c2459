package node_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestClusterRestartedWithoutJoinFindsItself(t *testing.T) {
	t.Parallel()
	// Serf does not sync its snapshot, so a power cut can lose it.
	for name, lost := range map[string][]string{"power cut": {"gossip"}, "data of release 0.2.0": {"gossip", "peers"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			restartWithoutJoin(t, lost)
		})
	}
}

func restartWithoutJoin(t *testing.T, lostFiles []string) {
	c := identityCluster(t, "gossip")
	publishMore(t, stream(t, c.Nodes[0].URL()), 0, 1)
	for _, id := range threeIDs {
		poll.For(t, "the addresses to be stored", func() bool {
			text, _ := os.ReadFile(filepath.Join(c.Dir, id, "peers"))
			return strings.Count(string(text), "127.0.0.1:") == 2
		})
	}
	for _, id := range threeIDs {
		c.Kill(id)
		for _, name := range lostFiles {
			if err := os.Remove(filepath.Join(c.Dir, id, name)); err != nil {
				t.Fatal(err)
			}
		}
		cfg := c.Get(id).Config()
		cfg.Join, cfg.BootstrapExpect = nil, 0
		c.Add(&cfg)
	}

	c.Launch("n2")
	silent := []string{c.Get("n1").Config().SerfListen, c.Get("n3").Config().SerfListen}
	slices.Sort(silent)
	want := "cannot reach n1, n3; no answer from " + strings.Join(silent, ", ")
	poll.For(t, want, func() bool {
		return strings.HasPrefix(strings.Join(c.Running("n2").Readiness(), "; "), want)
	})
	c.Launch("n1", "n3")
	c.Ready(threeIDs...)
	if m, err := client(t, c.Nodes[2].URL()).GetMsg("DAMAGE", 1); err != nil || string(m.Data) != "0" {
		t.Errorf("the message after the restart: %v, %v", m, err)
	}
}

func TestNodeWithFixedPeersSaysWhomItCannotReach(t *testing.T) {
	t.Parallel()
	c := identityCluster(t, "fixed")
	c.Kill("n1", "n3")
	poll.For(t, "n2 to name the others", func() bool {
		return slices.Contains(c.Running("n2").Readiness(), "cannot reach n1, n3")
	})
}

func TestFixedPeersThatDoNotVoteJoinToo(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 2, testcluster.Options{})
	poll.For(t, "n2 to be ready", func() bool { return len(c.Running("n2").Readiness()) == 0 })
}

func TestUniqueIDsAreEnoughAfterDuplicateIDs(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t, testcluster.Options{Gossip: true, Configure: func(cfg *node.Config) { cfg.NodeID = "vm" }}, threeIDs...)
	var failed []<-chan error
	for _, n := range c.Nodes {
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		running, _ := n.Running() // it has just started
		failed = append(failed, running.Failed())
	}
	var refusal error
	select {
	case refusal = <-failed[0]:
	case refusal = <-failed[1]:
	case refusal = <-failed[2]:
	case <-time.After(time.Minute):
	}
	for i, n := range c.Nodes {
		cfg := n.Config()
		cfg.NodeID = threeIDs[i]
		c.Add(&cfg)
	}
	if refusal == nil || !strings.Contains(refusal.Error(), "give this node a unique id") {
		t.Fatalf("three nodes with one ID: %v", refusal)
	}
	if got := new(c.Nodes[0].Config()).DefaultNodeID(); got != "n1" {
		t.Errorf("the default ID after the host was renamed to n1 is %q", got)
	}
	c.Launch(threeIDs...)
	c.Ready(threeIDs...)
	publishMore(t, stream(t, c.Nodes[0].URL()), 0, 1)
}
