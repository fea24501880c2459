package integration

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/node"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// holders waits until a node reports three healthy voters and no move for group 1, and returns those voters.
func (g *cluster) holders(asked string) (ids []string) {
	g.t.Helper()
	poll.For(g.t, "group 1 has three copies", func() string {
		var a nodecluster.Availability
		if err := g.Admin(asked, http.MethodGet, "/availability", &a); err != nil {
			return err.Error()
		}
		p := a.Groups[1].Placement
		if p == nil || len(p.Members) != 3 || len(p.Moves) > 0 || a.Groups[1].Healthy != 3 || a.MayFail != 1 {
			return fmt.Sprintf("%+v, %+v", a, p)
		}
		ids = strings.Fields(roll(p.Members))
		return ""
	})
	return ids
}

// A group keeps its messages although all of its nodes stop at once. A new node is ready only once it has replaced a lost copy.
func TestCopiesSetThePaceOfExitAndReadiness(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("runs seven nodes; set SOAK=1")
	}
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) { cfg.Copies, cfg.PlacementTuning = 3, "stable=1h,grow=1h" }})
	g.bootstrap("n1", "n2", "n3")
	g.holders("n1")
	g.launch("n4", "n5", "n6")
	load := g.load(3, "n4", "n5", "n6")
	old := g.holders("n4")
	if !slices.Equal(old, []string{"n1", "n2", "n3"}) {
		t.Fatalf("group 1 has moved to %v without a reason", old)
	}
	poll.For(t, "ok-to-stop, asked through a node without the group", func() string { return g.stopCheck("n5", "n1") })

	g.terminate(old...)
	g.holders("n4")

	g.Kill("n6")
	poll.For(t, "the last two copies are needed", func() string {
		if why := g.stopCheck("n4", "n5"); !strings.Contains(why, "group 1 would have 1 of the 2") {
			return "ok-to-stop: " + why
		}
		return ""
	})
	g.launch("n7")
	groups, err := g.groups("n7")
	g.must(err)
	if len(groups) != 2 || groups[1].Applied == 0 {
		t.Errorf("n7 is ready without a copy: %+v", groups)
	}
	load.end(t)
}
