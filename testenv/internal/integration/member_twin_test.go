package integration

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// The second of two live nodes with one id is told who has it, and stops; the first goes on. That is so whether
// it brings an empty directory or a copy of the first one's.
func TestTwins(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true})
	g.bootstrap("n1", "n2", "n3")
	l := g.load(3, "n1", "n3")
	clone := filepath.Join(t.TempDir(), "clone")
	first := g.Get("n2")
	stop(t, first.Kill)
	g.must(os.CopyFS(clone, os.DirFS(first.Config().DataDir)))
	g.must(first.Start(bounded(t)))
	g.Ready("n1", "n2", "n3")
	for _, dir := range []string{t.TempDir(), clone} {
		cfg := g.Config("n2")
		cfg.DataDir = dir
		twin := g.Add(&cfg)
		g.must(twin.Start(bounded(t)))
		g.refused(twin, "--node-id",
			"n2 is in use by another live node, whose gossip address is "+first.Config().SerfListen)
	}
	g.Ready("n1", "n2", "n3")
	g.members("n1 n2 n3", "n1", "n2", "n3")
	l.end(t)
}

// The same with a fixed membership, where no gossip tells them apart: the nodes that hear the first one refuse the
// second, and it ends.
func TestTwinsOfFixedMembership(t *testing.T) {
	t.Parallel()
	g := &cluster{testcluster.Start(t, 3, testcluster.Options{Failover: true}), t}
	ids, peers := nodeIDs(1, 3), g.Get("n1").Config().Peers
	l := g.load(3, "n1", "n3")
	clone := filepath.Join(t.TempDir(), "clone")
	first := g.Get("n2")
	stop(t, first.Kill)
	g.must(os.CopyFS(clone, os.DirFS(first.Config().DataDir)))
	g.must(first.Start(bounded(t)))
	g.Ready(ids...)
	for _, dir := range []string{t.TempDir(), clone} {
		cfg := g.Config("n2")
		cfg.DataDir = dir
		cfg.Peers = []string{peers[0], "n2=" + cfg.RaftListen, peers[2]}
		twin := g.Add(&cfg)
		g.must(twin.Start(bounded(t)))
		g.refused(twin, "--node-id", "n2 is in use by another live node, which n")
	}
	running, err := first.Running()
	g.must(err)
	select {
	case err := <-running.Failed():
		t.Errorf("the first one ended, too: %v", err)
	default:
	}
	g.Ready(ids...)
	g.members("n1 n2 n3", ids...)
	l.end(t)
}

// Founders start in any order; one ends before the last is there, one right after the first configuration came,
// and is back, once with its files and once without.
func TestAbortedBootstrap(t *testing.T) {
	t.Parallel()
	for name, wipe := range map[string]bool{"with its files": false, "without its files": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) { cfg.BootstrapExpect = 3 }})
			for _, id := range []string{"n3", "n1", "n2"} {
				cfg := g.Config(id)
				g.Add(&cfg)
			}
			g.Launch("n3")
			g.Launch("n1")
			g.Kill("n1")
			g.Launch("n1")
			g.Launch("n2")
			poll.For(t, "n2 has the first configuration", func() string {
				groups, err := g.groups("n2")
				if err != nil {
					return err.Error()
				}
				if len(groups[0].Members) == 0 {
					return "none"
				}
				return ""
			})
			g.Kill("n1")
			if wipe {
				g.wipe("n1")
			}
			g.Launch("n1")
			g.Ready("n1", "n2", "n3")
			g.members("n1 n2 n3", "n1", "n2", "n3")
			g.load(3, "n1").end(t)
		})
	}
}
