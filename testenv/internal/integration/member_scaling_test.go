package integration

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/admin"
	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// launch starts new nodes with the command line of the first three, and waits only until they are ready.
func (g *cluster) launch(ids ...string) {
	g.t.Helper()
	for _, id := range ids {
		g.start(id, 3)
	}
	g.Ready(ids...)
}

// terminate stops nodes gracefully, all at once, and waits until they have exited.
func (g *cluster) terminate(ids ...string) {
	g.t.Helper()
	errs := make([]error, len(ids))
	var stops sync.WaitGroup
	for i, id := range ids {
		ctx := patiently(g.t)
		stops.Go(func() { errs[i] = g.Get(id).Stop(ctx) })
	}
	stops.Wait()
	for _, err := range errs {
		g.must(err)
	}
}

// lists waits until each of the nodes lists exactly these nodes in /members.
func (g *cluster) lists(ids ...string) {
	g.t.Helper()
	for _, id := range ids {
		poll.For(g.t, "/members of "+id, func() string {
			var members []nodecluster.MemberStatus
			if err := g.Admin(id, http.MethodGet, "/members", &members); err != nil {
				return err.Error()
			}
			if !slices.EqualFunc(members, ids, func(m nodecluster.MemberStatus, id string) bool { return m.ID == id }) {
				return fmt.Sprintf("%+v", members)
			}
			return ""
		})
	}
}

// leaderOf returns the leader of a group as a node sees it.
func (g *cluster) leaderOf(group int, id string) (leader string) {
	g.t.Helper()
	poll.For(g.t, "a leader", func() string {
		groups, err := g.groups(id)
		if err != nil {
			return err.Error()
		}
		leader = groups[group].Leader
		if leader == "" {
			return "there is none"
		}
		return ""
	})
	return leader
}

// Every node is replaced with no wait but for readiness and exits, in both orders, the leader of group 0 first.
// The timers that replace a dead voter never fire here. The new ids sort before the old ones.
func TestEveryNodeIsReplacedWithoutWaiting(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		cfg.Groups, cfg.SegmentSize = 2, 1<<20
		cfg.Membership = membership.Settings{Stable: time.Hour, ReapAfter: time.Hour}
	}})
	g.bootstrap("n1", "n2", "n3")
	l := g.load(3, "n1", "n2", "n3")
	first := g.leaderOf(0, "n1")
	rest := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(id string) bool { return id == first })
	g.launch("m3")
	g.terminate(first)
	g.terminate(rest[0])
	g.launch("m2")
	g.launch("m1")
	g.terminate(rest[1])
	g.Kill("m3")
	g.members("m1 m2 m3 n1- n2- n3-", "m1", "m2")
	g.Ready("m1", "m2")
	l.end(t)
}

// Five nodes shrink to three in quick succession and survive one more failure. After all have stopped, the cluster
// starts again.
func TestFiveShrinkToThreeAndSurviveAFailure(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) { cfg.Membership.ReapAfter = time.Hour }})
	all := []string{"n1", "n2", "n3", "n4", "n5"}
	g.bootstrap(all[:3]...)
	g.launch(all[3:]...)
	g.members("n1 n2 n3 n4 n5", "n1")
	l := g.load(3, all...)
	g.terminate("n1")
	g.terminate("n2")
	g.Kill("n3")
	g.members("n1- n2- n3 n4 n5", "n4", "n5")
	g.Ready("n4", "n5")
	g.terminate("n4", "n5")
	g.Launch(all...)
	g.Ready(all...)
	l.end(t)
}

func TestForgottenNodeRejoinsWithItsData(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{})
	g.bootstrap("n1", "n2", "n3")
	l := g.load(3, "n2", "n3")
	g.launch("n4")
	g.terminate("n1")
	g.lists("n2", "n3", "n4")
	g.Launch("n1")
	g.Ready("n1")
	g.members("n1- n2 n3 n4", "n1", "n2")
	g.lists("n1", "n2", "n3", "n4")
	l.end(t)
}

// Gossip cannot name a replica that replaces a corrupt one, and the registry row that could is gone.
func TestForgottenNodeRejoinsWithCorruptReplicas(t *testing.T) {
	t.Parallel()
	if !fullSize {
		t.Skip("takes about 20 s; set SOAK=1")
	}
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Membership.Stable = time.Hour }})
	g.bootstrap("n1", "n2", "n3")
	g.launch("n4")
	g.terminate("n1")
	g.lists("n2", "n3", "n4")
	for _, group := range []string{"0", "1"} {
		g.must(os.RemoveAll(filepath.Join(g.Get("n1").Config().DataDir, "groups", group, "log")))
	}
	g.Launch("n1")
	g.members("n1- n2 n3 n4", "n1", "n2")
}

// stopCheck returns why a node says that another must not stop, or "" if it may.
func (g *cluster) stopCheck(asked, id string) string {
	var check nodecluster.StopCheck
	if err := g.Admin(asked, http.MethodGet, "/ok-to-stop?node="+id, &check); err != nil {
		return err.Error()
	}
	if !check.OK {
		g.t.Errorf("status 200 with %+v", check)
	}
	return ""
}

// The check before a stop and the replicas in stream info follow the failure of a node without waiting for gossip.
func TestReportsFollowAFailure(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true})
	g.bootstrap("n1", "n2", "n3")
	g.leadsAll("n1")
	g.load(3, "n1")
	stream, err := g.client("n1").Stream(bounded(t), "Q")
	g.must(err)
	replicas := func(want string) {
		t.Helper()
		poll.For(t, "stream info", func() string {
			info, err := stream.Info(bounded(t))
			if err != nil {
				return err.Error()
			}
			var got []string
			for _, r := range info.Cluster.Replicas {
				got = append(got, fmt.Sprintf("%s current=%t offline=%t", r.Name, r.Current, r.Offline))
			}
			if !slices.Contains(got, want) {
				return strings.Join(got, ", ")
			}
			return ""
		})
	}
	// Every reply must be a refusal. Its reason differs if the leader misses the survey, which waits only one second.
	refused := func(asked, id, want string) {
		t.Helper()
		poll.For(t, "a refusal with "+want, func() string {
			got := g.stopCheck(asked, id)
			if got == "" {
				t.Fatalf("%s allows stopping %q, want a refusal with %q", asked, id, want)
			}
			if !strings.Contains(got, want) {
				return got
			}
			return ""
		})
	}
	for _, id := range []string{"", "n1", "n3"} {
		poll.For(t, "ok to stop "+id, func() string { return g.stopCheck("n2", id) })
	}
	refused("n2", "n9", "there is no node")
	replicas("n3 current=true offline=false")

	g.Kill("n3")
	refused("n2", "n1", "n3: it is unreachable")
	refused("n2", "", "1 of the 2 healthy voters")
	poll.For(t, "ok to stop the dead node", func() string { return g.stopCheck("n2", "n3") })
	replicas("n3 current=false offline=true")
}

// With default timings, 30 s after two of five voters are killed the rest survive another kill, and the dead are
// forgotten.
func TestDefaultsReplaceKilledVoters(t *testing.T) {
	t.Parallel()
	if !fullSize {
		t.Skip("takes about 50 s; set SOAK=1")
	}
	g := newCluster(t, testcluster.Options{Failover: true, Configure: func(cfg *node.Config) {
		cfg.Membership = membership.Settings{}
	}})
	all := []string{"n1", "n2", "n3", "n4", "n5"}
	g.bootstrap(all[:3]...)
	g.launch(all[3:]...)
	l := g.load(3, all...)
	leader := g.leaderOf(0, "n1")
	rest := slices.DeleteFunc(all, func(id string) bool { return id == leader })
	g.Kill(leader)
	g.Kill(rest[0])
	rest = rest[1:]
	g.members(strings.Join(rest, " "), rest...)
	g.lists(rest...)
	g.Kill(rest[0])
	g.Ready(rest[1:]...)
	l.end(t)
}

func TestTransferNamesTheNewLeader(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{})
	g.bootstrap("n1", "n2", "n3")
	for _, to := range []string{"n2", "n3", "n3"} { // the last one leads already
		poll.For(t, "the transfer to "+to, func() error {
			var done admin.Transferred
			from, began := g.leaderOf(1, "n1"), time.Now()
			if err := g.Admin(from, http.MethodPost, "/transfer?group=1&to="+to, &done); err != nil {
				return err
			}
			// The target may lose its election. The reply then names the winner, unless that takes too long.
			if done.Leader == "" && time.Since(began) > time.Second {
				return errors.New("the election is not over")
			}
			leader := g.leaderOf(1, cmp.Or(done.Leader, to))
			if want := (admin.Transferred{OK: true, Group: 1, Leader: leader}); done != want {
				t.Errorf("got %+v, want %+v", done, want)
			}
			if leader != to {
				return fmt.Errorf("%s won the election", leader)
			}
			return nil
		})
	}
	poll.For(t, "the refusal of an unknown node", func() string {
		err := g.Admin(g.leaderOf(1, "n1"), http.MethodPost, "/transfer?group=1&to=n9", new(admin.Transferred))
		if err == nil || !strings.Contains(err.Error(), "no node n9") {
			return fmt.Sprint(err)
		}
		return ""
	})
}

func TestTwoNodesSayThatNoVoterMayFail(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{})
	g.bootstrap("n1", "n2")
	var health admin.Health
	g.must(g.Admin("n2", http.MethodGet, "/healthz", &health))
	if !slices.ContainsFunc(health.Notes, func(note string) bool { return strings.Contains(note, "1 of 2 nodes") }) {
		t.Errorf("notes are %q", health.Notes)
	}
}
