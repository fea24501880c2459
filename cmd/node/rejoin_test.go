package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func (c *trio) running(t *testing.T, i int) *node.Node {
	t.Helper()
	n, err := c.nodes[i].Running()
	if err != nil {
		t.Fatal(err)
	}
	return n
}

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
	publishMore(t, stream(t, c.nodes[0].URL()), 0, 1)
	for i := range c.configs {
		poll.For(t, "the addresses to be stored", func() bool {
			text, _ := os.ReadFile(filepath.Join(c.configs[i].DataDir, "peers"))
			return strings.Count(string(text), "127.0.0.1:") == 2
		})
	}
	for i, n := range c.nodes {
		cfg := &c.configs[i]
		err := n.Kill(t.Context())
		for _, name := range lostFiles {
			err = errors.Join(err, os.Remove(filepath.Join(cfg.DataDir, name)))
		}
		if err != nil {
			t.Fatal(err)
		}
		cfg.Join, cfg.BootstrapExpect = nil, 0
		c.add(t, i)
	}

	if err := c.nodes[1].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	silent := []string{c.configs[0].SerfListen, c.configs[2].SerfListen}
	slices.Sort(silent)
	want := "cannot reach n1, n3; no answer from " + strings.Join(silent, ", ")
	poll.For(t, want, func() bool {
		return strings.HasPrefix(strings.Join(c.running(t, 1).Readiness(), "; "), want)
	})
	if err := errors.Join(c.nodes[0].Start(t.Context()), c.nodes[2].Start(t.Context())); err != nil {
		t.Fatal(err)
	}
	c.ready(t)
	if m, err := client(t, c.nodes[2].URL()).GetMsg("DAMAGE", 1); err != nil || string(m.Data) != "0" {
		t.Errorf("the message after the restart: %v, %v", m, err)
	}
}

func TestNodeWithFixedPeersSaysWhomItCannotReach(t *testing.T) {
	t.Parallel()
	c := identityCluster(t, "fixed")
	if err := errors.Join(c.nodes[0].Kill(t.Context()), c.nodes[2].Kill(t.Context())); err != nil {
		t.Fatal(err)
	}
	poll.For(t, "n2 to name the others", func() bool {
		return slices.Contains(c.running(t, 1).Readiness(), "cannot reach n1, n3")
	})
}

func TestUniqueIDsAreEnoughAfterDuplicateIDs(t *testing.T) {
	t.Parallel()
	c := newTrio(t, "gossip")
	for i, cfg := range c.configs {
		cfg.NodeID = "vm"
		n, err := testenv.NewNode(cfg, &c.ports)
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[i] = n
	}
	c.start(t)
	var refusal error
	select {
	case refusal = <-c.running(t, 0).Failed():
	case refusal = <-c.running(t, 1).Failed():
	case refusal = <-c.running(t, 2).Failed():
	case <-time.After(time.Minute):
	}
	for i, n := range c.nodes {
		if err := n.Kill(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.add(t, i)
	}
	if refusal == nil || !strings.Contains(refusal.Error(), "give this node a unique id") {
		t.Fatalf("three nodes with one ID: %v", refusal)
	}
	if got := c.configs[0].DefaultNodeID(); got != "n1" {
		t.Errorf("the default ID after the host was renamed to n1 is %q", got)
	}
	c.start(t)
	c.ready(t)
	publishMore(t, stream(t, c.nodes[0].URL()), 0, 1)
}
