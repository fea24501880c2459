package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// cluster adds the assertions of this package to a cluster whose nodes find each other by gossip.
type cluster struct {
	*testcluster.Cluster

	t *testing.T
}

// newCluster prepares a cluster without nodes, whose membership changes within seconds.
func newCluster(t *testing.T, options testcluster.Options) *cluster {
	t.Helper()
	configure := options.Configure
	options.Gossip, options.Configure = true, func(cfg *node.Config) {
		cfg.Membership = membership.Settings{Stable: time.Second, ReapAfter: time.Second, Balance: time.Second}
		if configure != nil {
			configure(cfg)
		}
	}
	return &cluster{testcluster.New(t, options), t}
}

func (g *cluster) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// start adds a node with a --bootstrap-expect and starts it.
func (g *cluster) start(id string, expect int) {
	g.t.Helper()
	cfg := g.Config(id)
	cfg.BootstrapExpect = expect
	g.Add(&cfg)
	g.Launch(id)
}

// bootstrap starts the initial voters, in the order given, and waits until all serve.
func (g *cluster) bootstrap(order ...string) {
	g.t.Helper()
	for _, id := range order {
		g.start(id, len(order))
	}
	g.Ready(order...)
}

// patiently bounds what takes some seconds: gossip finds a death, a replica catches up, groups change one by one.
func patiently(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*soon)
	t.Cleanup(cancel)
	return ctx
}

// groups are the groups as a node sees them.
func (g *cluster) groups(id string) ([]replication.Status, error) {
	var out []replication.Status
	err := g.Admin(id, http.MethodGet, "/raft", &out)
	return out, err
}

// members waits until every running node of ids sees, in every group, exactly these voters and followers; a
// follower is written with a '-' behind it.
func (g *cluster) members(want string, ids ...string) {
	g.t.Helper()
	for _, id := range ids {
		poll.For(g.t, "members as "+id+" sees them", func() string {
			groups, err := g.groups(id)
			if err != nil {
				return err.Error()
			}
			for i := range groups {
				if got := roll(groups[i].Members); got != want {
					return fmt.Sprintf("group %d has %s, want %s", groups[i].Group, got, want)
				}
			}
			return ""
		})
	}
}

func roll(members []replication.Member) string {
	var out []string
	for _, m := range members {
		name := m.Node
		if !m.Voter {
			name += "-"
		}
		out = append(out, name)
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

// refused waits until a node gives up, and checks the setting and the text of its reason.
func (g *cluster) refused(n *testenv.Node, setting, text string) {
	g.t.Helper()
	running, err := n.Running()
	g.must(err)
	select {
	case err := <-running.Failed():
		isSetting(g.t, err, setting, text)
	case <-patiently(g.t).Done():
		g.t.Fatalf("node %s goes on: %v", n.ID(), running.Readiness())
	}
	stop(g.t, n.Kill)
}

// startRefused starts a node with data, and wants it to give up: at once, if its state says why, else when it has read
// the log.
func (g *cluster) startRefused(cfg *node.Config, setting, text string) {
	g.t.Helper()
	n := g.Add(cfg)
	if err := n.Start(bounded(g.t)); err != nil {
		isSetting(g.t, err, setting, text)
		return
	}
	g.refused(n, setting, text)
}

func isSetting(t *testing.T, err error, setting, text string) {
	t.Helper()
	var wrong *config.Error
	if !errors.As(err, &wrong) || wrong.Setting != setting || !strings.Contains(wrong.Problem, text) {
		t.Fatalf("refused with %v; want %s with %q", err, setting, text)
	}
}

// wipe removes the files of a node that does not run.
func (g *cluster) wipe(id string) { g.must(os.RemoveAll(g.Get(id).Config().DataDir)) }
