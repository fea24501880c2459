package integration

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// move gives a node that does not run other ports for the other nodes.
func (g *cluster) move(id string) {
	g.t.Helper()
	cfg := g.Get(id).Config()
	for _, p := range []*string{&cfg.RaftListen, &cfg.SerfListen, &cfg.RouteListen} {
		var err error
		*p, err = g.Ports.Address()
		g.must(err)
	}
	cfg.Join = nil
	for _, n := range g.Nodes {
		if n.ID() != id {
			cfg.Join = append(cfg.Join, n.Config().SerfListen)
		}
	}
	g.Add(&cfg)
}

// A node comes back with its files on other addresses, under load; then all of them do, at once.
func TestNodesMove(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true})
	g.bootstrap("n2", "n3", "n1")
	l := g.load(3, "n1", "n2", "n3")
	begun := time.Now()
	g.Kill("n2")
	g.move("n2")
	g.Launch("n2")
	g.Ready("n1", "n2", "n3")
	g.caughtUp("n2")
	t.Log("one moved after", time.Since(begun))

	all := []string{"n1", "n2", "n3"}
	g.Kill(all...)
	for _, id := range all {
		g.move(id)
	}
	for _, id := range all { // each knows where the others are now
		cfg := g.Get(id).Config()
		cfg.Join = nil
		for _, other := range all {
			if other != id {
				cfg.Join = append(cfg.Join, g.Get(other).Config().SerfListen)
			}
		}
		g.Add(&cfg)
	}
	g.Launch(all...)
	g.Ready(all...)
	g.caughtUp(all...)
	t.Log("all moved after", time.Since(begun))
	g.members("n1 n2 n3", all...)
	l.end(t)
}

// caughtUp waits until the replicas of nodes have what was committed when it was called.
func (g *cluster) caughtUp(ids ...string) {
	g.t.Helper()
	goal := make(map[uint32]uint64)
	for _, n := range g.Nodes {
		groups, err := g.groups(n.ID())
		g.must(err)
		for i := range groups {
			goal[groups[i].Group] = max(goal[groups[i].Group], groups[i].Commit)
		}
	}
	for _, id := range ids {
		poll.For(g.t, id+" has what is committed", func() string {
			groups, err := g.groups(id)
			if err != nil {
				return err.Error()
			}
			for i := range groups {
				if groups[i].Commit < goal[groups[i].Group] {
					return "not yet"
				}
			}
			return ""
		})
	}
}
