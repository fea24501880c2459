package node_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// TestFoundersWithDifferentGroups: founders that were given different numbers of groups found nothing, and each says
// who has which; with one number they found the cluster, on the files that they have.
func TestFoundersWithDifferentGroups(t *testing.T) {
	t.Parallel()
	for _, membership := range []string{"gossip", "fixed"} {
		t.Run(membership, func(t *testing.T) {
			t.Parallel()
			groups := map[string]int{"n1": 2, "n2": 1, "n3": 3}
			c := testcluster.New(t, testcluster.Options{
				Gossip: membership == "gossip", Configure: func(cfg *node.Config) { cfg.Groups = groups[cfg.NodeID] },
			}, threeIDs...)
			c.Launch(threeIDs...)
			for _, id := range threeIDs {
				r := c.Running(id)
				poll.For(t, "the reason", func() bool { return says(r.Health().Notes) && says(r.Readiness()) })
			}
			for _, n := range c.Nodes {
				if got := statusOf(t, c.Running(n.ID())); slices.ContainsFunc(got, founded) {
					t.Errorf("%s: %+v, want no configuration of any group", n.ID(), got)
				}
				if err := n.Stop(t.Context()); err != nil {
					t.Fatal(err)
				}
				cfg := n.Config()
				cfg.Groups = 2
				c.Add(&cfg)
			}
			c.Launch(threeIDs...)
			c.Ready(threeIDs...)
			for _, n := range c.Nodes {
				r := c.Running(n.ID())
				if h := r.Health(); !h.OK || len(h.Notes) != 0 {
					t.Errorf("%s: %+v", n.ID(), h)
				}
				if got := statusOf(t, r); len(got) != 3 || slices.ContainsFunc(got, notThree) {
					t.Errorf("%s: %+v, want three groups of three", n.ID(), got)
				}
			}
		})
	}
}

func says(texts []string) bool {
	const reason = "n1 has 2, n2 has 1, n3 has 3; bootstrap waits until all of them have the same --groups"
	return strings.Contains(strings.Join(texts, "\n"), reason)
}

func founded(st replication.Status) bool { return len(st.Members) > 0 }

func notThree(st replication.Status) bool { return len(st.Members) != 3 }
