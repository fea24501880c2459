package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// TestRollingUpgradeLosesNothing replaces the binary of one node at a time, with stock clients on every node and with the
// libraries of the previous release.
func TestRollingUpgradeLosesNothing(t *testing.T) {
	release := previousRelease(t)
	current, tree := buildCurrent(t), buildLibraries(t, release)
	for name, cfg := range map[string]process.Config{"three nodes": {Nodes: 3}, "three copies on four nodes": fourNodes()} {
		t.Run(name, func(t *testing.T) {
			r := newRollout(t, release, cfg)
			r.start()
			r.libraries = startLibraries(t, tree, r.c.URLs())
			js, nodes := r.clients[0].js, r.c.Nodes
			old := writeSets(t, js, r.level, "old")
			for i, n := range nodes {
				restartWith(t, n, current)
				must(t, r.c.WaitReady(bounded(t)))
				state := fmt.Sprintf("%d of %d nodes upgraded", i+1, len(nodes))
				r.checkService(n, state)
				if i < len(nodes)-1 {
					r.checkMixed(i, state)
				}
			}
			r.awaitLevel(replication.FeatureLevel)
			r.checkService(nodes[0], fmt.Sprint("feature level ", replication.FeatureLevel))
			old.check(t, js)
			verifyReplicas(t, nodes[0])
			r.checkClients()
		})
	}
}

// fourNodes is a cluster in which each restart moves copies between nodes.
func fourNodes() process.Config {
	return process.Config{Nodes: 4, Args: []string{"--copies", "3", "--groups", "2"}}
}

// A rollout is the upgrade of one cluster.
type rollout struct {
	t      *testing.T
	c      *process.Cluster
	level  int  // of the cluster before the upgrade
	placed bool // not every node holds every group

	clients   []*client
	libraries libraries
}

// newRollout prepares stopped nodes of a release.
func newRollout(t *testing.T, release string, cfg process.Config) *rollout {
	cfg.Bin, cfg.Args = buildRelease(t, release), append(cfg.Args, "--disk-ballast", "0")
	return &rollout{
		t: t, c: processtest.NewWithDefaults(t, cfg), level: levelOf(t, release), placed: slices.Contains(cfg.Args, "--copies"),
	}
}

// hold keeps the cluster at a level, from the next start of each node on.
func (r *rollout) hold(level int) {
	r.level = level
	for _, n := range r.c.Nodes {
		n.Env = []string{fmt.Sprint("HOLDFAST_MAX_FEATURE_LEVEL=", level)}
	}
}

// start runs the nodes, with a client on each.
func (r *rollout) start() {
	must(r.t, processtest.Boot(r.t.Context(), r.c))
	for _, n := range r.c.Nodes {
		cl := startClient(r.t, n)
		r.clients = append(r.clients, cl)
		if r.level >= historyLevel {
			cl.startCopies(r.t)
		}
	}
	r.checkService(r.c.Nodes[0], "no node upgraded")
}

// checkMixed lets the leader that was upgraded last store every kind of job. An old leader, which is the next to stop,
// must continue them.
func (r *rollout) checkMixed(last int, state string) {
	t, js := r.t, r.clients[last].js
	stored := writeSets(t, js, r.level, fmt.Sprint("mixed", last))
	r.checkService(r.c.Nodes[last+1], state)
	stored.check(t, js)
	for _, n := range r.c.Nodes[:last+1] {
		if got := featureLevel(t, n); got != r.level {
			t.Fatalf("%s: %s reports feature level %d, want %d while old nodes run", state, n.ID, got, r.level)
		}
	}
}

func (r *rollout) awaitLevel(want int) {
	r.t.Helper()
	for _, n := range r.c.Nodes {
		poll.Until(r.t, func() error {
			if got := featureLevel(r.t, n); got != want {
				return fmt.Errorf("%s reports feature level %d, want %d", n.ID, got, want)
			}
			return nil
		})
	}
}

// checkClients ends the load, and expects everything that was confirmed to have been processed, and to be remembered.
func (r *rollout) checkClients() {
	for _, cl := range r.clients {
		cl.stopPublishing()
	}
	r.libraries.finish(r.t, r.clients[0].js)
	for _, cl := range r.clients {
		cl.checkWorker(r.t)
		cl.checkDuplicates(r.t)
		cl.checkCopies(r.t)
	}
}

func (r *rollout) checkService(leader *process.Node, state string) {
	r.t.Logf("%s: %s leads", state, leader.ID)
	r.transferAll(leader)
	for _, cl := range r.clients {
		cl.checkService(r.t)
	}
	r.libraries.awaitProgress(r.t)
	must(r.t, r.c.WaitReady(bounded(r.t)))
}

// transferAll makes a node the leader of every group; with --copies, of those in which it votes.
func (r *rollout) transferAll(to *process.Node) {
	ctx, led := bounded(r.t), map[int]bool{}
	must(r.t, process.Until(ctx, func() error {
		groups, err := to.Raft(ctx)
		for i := range groups {
			g := &groups[i]
			if g.Role == "leader" && g.Replicating {
				led[g.Group] = true // for good, because a cluster with --copies spreads its leaders again
			}
			if !led[g.Group] && (!r.placed || votes(to, g)) {
				return r.transfer(ctx, g, to)
			}
		}
		return err
	}))
}

func votes(n *process.Node, g *process.Status) bool {
	for _, m := range g.Members {
		if m.Node == n.ID {
			return m.Voter
		}
	}
	return false
}

// transfer asks a group's leader for a transfer. It returns what is known, as an error.
func (r *rollout) transfer(ctx context.Context, g *process.Status, to *process.Node) error {
	i := slices.IndexFunc(r.c.Nodes, func(n *process.Node) bool { return n.ID == g.Leader && n != to })
	if i < 0 {
		return fmt.Errorf("group %d has no leader that serves", g.Group)
	}
	url := fmt.Sprintf("http://%s/transfer?group=%d&to=%s", r.c.Nodes[i].Admin, g.Group, to.ID)
	body, err := harness.Request(ctx, http.MethodPost, url)
	return errors.Join(fmt.Errorf("%s leads group %d; it replied to the transfer with %q", g.Leader, g.Group, body), err)
}

var levelMetric = regexp.MustCompile(`(?m)^holdfast_feature_level (\d+)$`)

// featureLevel asks an upgraded node for the cluster's feature level.
func featureLevel(t *testing.T, n *process.Node) (level int) {
	t.Helper()
	ctx := bounded(t)
	must(t, process.Until(ctx, func() error {
		metrics, err := n.Get(ctx, "/metrics")
		if err != nil {
			return err
		}
		found := levelMetric.FindSubmatch(metrics)
		if found == nil {
			t.Fatalf("%s has no metric holdfast_feature_level", n.ID)
		}
		level, err = strconv.Atoi(string(found[1]))
		return err
	}))
	return level
}
