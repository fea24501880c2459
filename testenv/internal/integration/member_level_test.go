package integration

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// Six groups are led by the voters evenly: by the founders, again so when one of them was away, when two nodes joined,
// when they left, and when a dead one was replaced.
func TestLeadersAreSpread(t *testing.T) {
	if !fullSize {
		t.Skip("takes half a minute; set SOAK=1")
	}
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) { cfg.Groups, cfg.SegmentSize = 6, 1<<20 }})
	g.bootstrap("n1", "n2", "n3")
	g.spread("n1", "n2", "n3")
	stop(t, g.Get("n2").Stop)
	g.Launch("n2")
	g.spread("n1", "n2", "n3")
	for _, id := range []string{"n4", "n5"} {
		g.start(id, 0)
	}
	g.members("n1 n2 n3 n4 n5", "n1")
	g.spread("n1", "n2", "n3", "n4", "n5")
	var done admin.Health
	for _, id := range []string{"n2", "n5"} {
		g.must(g.Admin("n1", http.MethodPost, "/remove?node="+id, &done))
		g.Kill(id)
	}
	g.members("n1 n3 n4", "n1")
	g.spread("n1", "n3", "n4")
	g.start("n6", 0)
	g.members("n1 n3 n4 n6-", "n1")
	g.Kill("n4")
	g.members("n1 n3 n6", "n1")
	g.spread("n1", "n3", "n6")
}

// spread waits until the voters lead all groups of streams, each as many as another, or one more.
func (g *cluster) spread(voters ...string) {
	g.t.Helper()
	poll.For(g.t, "leaders are spread", func() string {
		groups, err := g.groups("n1")
		if err != nil {
			return err.Error()
		}
		count := map[string]int{}
		for i := range groups[1:] {
			count[groups[1+i].Leader]++
		}
		least, most := len(groups), 0
		led := 0
		for _, id := range voters {
			least, most, led = min(least, count[id]), max(most, count[id]), led+count[id]
		}
		if led == len(groups)-1 && most-least <= 1 {
			return ""
		}
		return fmt.Sprint(count)
	})
}

// A rolling upgrade under load: the cluster's level rises when the last member can do it; from then on a node
// that cannot is refused, a member as well as one that wants to join.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	const held, next = replication.BaseLevel, replication.FeatureLevel
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Feature = held }})
	g.bootstrap("n1", "n2", "n3")
	l := g.load(3, "n1", "n2", "n3")
	level := func(id string) int {
		running := g.Running(id)
		return running.FeatureLevel()
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		if got := level(id); got != held {
			t.Fatalf("level %d before %s can do %d", got, id, next)
		}
		stop(t, g.Get(id).Stop)
		cfg := g.Get(id).Config()
		cfg.Feature = next
		g.must(g.Add(&cfg).Start(bounded(t)))
		g.Ready("n1", "n2", "n3")
	}
	for _, id := range nodeIDs(1, 3) {
		poll.For(t, "the level rises", func() string {
			if got := level(id); got != next {
				return fmt.Sprintf("%s: %d", id, got)
			}
			return ""
		})
	}
	g.start("n4", 0)
	g.refused(g.Get("n4"), "--max-feature-level", fmt.Sprintf("is %d, but the cluster is already at feature level %d", held, next))
	stop(t, g.Get("n3").Stop)
	cfg := g.Get("n3").Config()
	cfg.Feature = held
	g.startRefused(&cfg, "--max-feature-level", fmt.Sprint("feature level ", next))
	g.members("n1 n2 n3", "n1", "n2")
	l.end(t)
}

// A node that is given another number of groups than its cluster has is refused, one that wants to join as well as
// a member. With the right one it goes on with the files that it has.
func TestAnotherNumberOfGroups(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Groups = 2 }})
	g.bootstrap("n1", "n2", "n3")
	for _, c := range []struct {
		id    string
		wrong int
		want  string
	}{
		{"n4", 1, "n1 n2 n3 n4-"},
		{"n5", 3, "n1 n2 n3 n4 n5"},
	} {
		cfg := g.Config(c.id)
		cfg.Groups = c.wrong
		g.must(g.Add(&cfg).Start(bounded(t)))
		g.refused(g.Get(c.id), "--groups", fmt.Sprintf("is %d, but the cluster of %s has 2", c.wrong, cfg.DataDir))
		cfg.Groups = 2
		g.must(g.Add(&cfg).Start(bounded(t)))
		g.members(c.want, "n1", c.id)
		g.Ready(c.id)
	}

	stop(t, g.Get("n3").Stop)
	cfg := g.Get("n3").Config()
	cfg.Groups = 3
	g.startRefused(&cfg, "--groups", "is 3, but the cluster of "+cfg.DataDir+" has 2")
	cfg.Groups = 2
	g.must(g.Add(&cfg).Start(bounded(t)))
	g.Ready("n3")
}
