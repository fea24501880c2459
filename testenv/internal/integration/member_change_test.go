package integration

import (
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/admin"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// Three become five, three and one, by command, under load. Who was removed says so and stops; with its old data
// it is refused, with an empty directory it is a new member.
func TestGrowShrinkAndReturn(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{})
	g.bootstrap("n3", "n1", "n2")
	l := g.load(3, "n1", "n2", "n3")
	for _, id := range []string{"n4", "n5"} {
		g.start(id, 0)
	}
	g.members("n1 n2 n3 n4 n5", "n1", "n4", "n5")
	for _, id := range []string{"n1", "n2", "n5"} { // at most one of them leads a group
		g.acceptsClock(id)
	}

	g.leads("n5") // it must give the group away before it is out of group 0, where it reads that
	var done admin.Health
	g.must(g.Admin("n1", http.MethodPost, "/remove?node=n5", &done))
	g.refused(g.Get("n5"), "--data-dir", "which was removed from its cluster")
	g.must(g.Admin("n4", http.MethodPost, "/leave", &done))
	left := g.Running("n4")
	<-left.Left()
	stop(t, g.Get("n4").Stop)
	g.members("n1 n2 n3", "n1", "n2", "n3")

	g.Launch("n5")
	g.refused(g.Get("n5"), "--data-dir", "which was removed from its cluster")
	g.members("n1 n2 n3", "n1", "n2", "n3")
	if _, err := os.Stat(g.Get("n5").Config().DataDir); err != nil {
		t.Errorf("its data are gone: %v", err)
	}
	g.wipe("n5")
	g.Launch("n5")
	g.members("n1 n2 n3 n5-", "n1", "n5")
	stop(t, g.Get("n5").Stop)

	for _, id := range []string{"n5", "n3", "n2"} {
		g.must(g.Admin("n1", http.MethodPost, "/remove?node="+id, &done))
	}
	g.members("n1", "n1")
	if err := g.Admin("n1", http.MethodPost, "/remove?node=n1", &done); err == nil {
		t.Error("the last one may leave")
	}
	l.end(t)
}

// Three of which one is dead become one by command: the live one keeps its vote until the dead one has lost its own.
func TestDeadAndLiveNodesAreRemoved(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		cfg.Membership.ReapAfter, cfg.Membership.Contact = time.Minute, time.Second/2
	}})
	g.bootstrap("n1", "n2", "n3")
	g.leads("n1")
	g.Kill("n3")
	g.gossips("n1", "n3", "failed")
	for _, id := range []string{"n2", "n3"} {
		g.must(g.Admin("n1", http.MethodPost, "/remove?node="+id, new(admin.Health)))
	}
	g.members("n1", "n1")
	g.Ready("n1")
}

// gossips waits until a node says this of another one.
func (g *cluster) gossips(id, of, want string) {
	g.t.Helper()
	poll.For(g.t, "gossip of "+id, func() string {
		var members []nodecluster.MemberStatus
		if err := g.Admin(id, http.MethodGet, "/members", &members); err != nil {
			return err.Error()
		}
		for _, m := range members {
			if m.ID == of && m.Gossip == want {
				return ""
			}
		}
		return fmt.Sprintf("%+v", members)
	})
}

// A voter that is gone for its time is replaced by the one that followed; when it comes back with its old data
// it follows, and has what it missed.
func TestDeadNodeIsReplacedAndComesBack(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true})
	g.bootstrap("n1", "n2", "n3")
	l := g.load(3, "n1", "n2")
	g.start("n4", 0)
	g.members("n1 n2 n3 n4-", "n1", "n4")
	g.Kill("n3")
	g.members("n1 n2 n4", "n1", "n2", "n4")
	g.Launch("n3")
	g.members("n1 n2 n3- n4", "n1", "n2", "n3", "n4")
	g.Ready("n1", "n2", "n3", "n4")
	l.end(t)
}

// acceptsClock: any node takes an operator's word on the wall clocks, and tells the leaders of all groups.
func (g *cluster) acceptsClock(id string) {
	g.t.Helper()
	poll.For(g.t, "accept-clock by "+id, func() string {
		var groups []nodecluster.AcceptedClock
		if err := g.Admin(id, http.MethodPost, "/accept-clock", &groups); err != nil {
			return err.Error() // no leader at the moment
		}
		if len(groups) != 2 || groups[0].Group != 0 || groups[1].Group != 1 {
			g.t.Fatalf("accept-clock by %s: %+v", id, groups)
		}
		return ""
	})
}
