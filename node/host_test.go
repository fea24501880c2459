package node

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestALeaderWithoutRoutesTransfersItsGroups(t *testing.T) {
	t.Parallel()
	nodes := startSecured(t, oldSecret)
	alone := nodes[2].restart(t, func(c *Config) {
		c.NATSConfig = filepath.Join(t.TempDir(), "nats.conf")
		writeLines(t, c.NATSConfig, "cluster { name: other }") // so its routes are rejected
	})
	poll.Until(t, func() bool {
		for _, n := range nodes[:2] {
			if g := n.host.Group(1); g.Term() != nil {
				n.front.Transfers.TryTransfer(t.Context(), g, "n3")
			}
		}
		return alone.logs.FilterMessageSnippet("cannot reach this leader").Len() > 0
	})
	poll.Until(t, func() bool {
		return !slices.ContainsFunc(alone.host.Groups(), func(g *replication.Group) bool {
			leader := g.Status().Leader
			return leader == "" || leader == "n3"
		})
	})
	if transfers := nodes[0].front.Transfers; transfers.HasRoute("n3") || !transfers.HasRoute("n1") {
		t.Error("the balancer would return the groups")
	}
}

func TestNodesThatReturnEmptyAreNoMajority(t *testing.T) {
	t.Parallel()
	nodes := startSecured(t, oldSecret)
	nodes[1].halt()
	nodes[2].halt()
	for _, n := range nodes[1:] {
		n.restart(t, func(c *Config) { c.DataDir = t.TempDir() })
	}
	var a cluster.Availability
	poll.Until(t, func() bool {
		a = nodes[0].surveyor.Availability(t.Context())
		return a.Remedy != ""
	})
	if a.Majority || a.MayFail != 0 || !strings.Contains(a.Remedy, "holdfast cluster recover") ||
		!slices.Contains(a.Groups[0].Problems, "n2: it has returned without its data") {
		t.Errorf("%+v", a)
	}
}
