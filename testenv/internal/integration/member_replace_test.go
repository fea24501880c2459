package integration

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// An autoscaler may end the next node as soon as the replacement of a killed voter is ready.
func TestTheReplacementOfAKilledVoterVotesWhenItIsReady(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		cfg.Membership.ReapAfter = 6 * time.Second
	}})
	g.bootstrap("n1", "n2", "n3")
	g.leadsAll("n1")
	g.Kill("n3")
	g.launch("n4")
	groups, err := g.groups("n1")
	g.must(err)
	for i := range groups {
		if got := roll(groups[i].Members); got != "n1 n2 n4" && got != "n1 n2 n3- n4" {
			t.Errorf("n4 is ready while group %d has the members %s", i, got)
		}
	}
}

func TestANodeWhoseAddressWasReusedIsUnreachable(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Membership.ReapAfter = time.Hour }})
	g.bootstrap("n1", "n2", "n3")
	g.leadsAll("n1")
	g.Kill("n3")
	replacement := g.Config("n4")
	replacement.RaftListen, replacement.BootstrapExpect = g.Get("n3").Config().RaftListen, 3
	g.Add(&replacement)
	g.Launch("n4")
	g.members("n1 n2 n3 n4-", "n1")
	g.awaitAvailability("n1", "majority=true may_fail=0 n1=true n2=true n3=false n4=true")
}
