package clocks

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	nodecluster "github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/jepsen"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	moduleRoot = "../../.."
	// patience bounds a wait for a condition.
	patience = 3 * time.Minute
	year     = 365 * 24 * time.Hour
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// build returns a binary of the source whose wall clock can be moved.
func build(t *testing.T, source string) string {
	t.Helper()
	if os.Getenv("SOAK") == "" || runtime.GOOS != "linux" {
		t.Skip("compiles the standard library again; run `make chaos-clocks` on Linux")
	}
	dir := t.TempDir()
	overlay, err := jepsen.Overlay(t.Context(), dir, source, 0)
	must(t, err)
	bin := filepath.Join(dir, "holdfast")
	cmd := overlay.Command(t.Context(), "-o", bin, "./cmd/holdfast")
	cmd.Dir = source
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building %s: %v\n%s", source, err, out)
	}
	return bin
}

// A cluster is three initial voters with three copies, and the nodes that have joined them.
type cluster struct {
	*process.Cluster

	t *testing.T
}

var nodeArgs = []string{"--copies", "3", "--disk-ballast", "0", "--placement-tuning", "stable=2s,retire=5s"}

func newCluster(t *testing.T, bin string) *cluster {
	t.Helper()
	nodes := processtest.NewWithDefaults(t, process.Config{Bin: bin, Nodes: 3, Args: nodeArgs})
	return &cluster{Cluster: nodes, t: t}
}

// setWall moves the wall clock of a node. The first call for a node precedes its start.
func (c *cluster) setWall(n *process.Node, by time.Duration) {
	file := filepath.Join(c.Dir, n.ID+".wall")
	must(c.t, os.WriteFile(file+".new", []byte(by.String()), 0o600))
	must(c.t, os.Rename(file+".new", file))
	n.Env = []string{"HOLDFAST_WALL_OFFSET_FILE=" + file}
}

func (c *cluster) start(nodes ...*process.Node) {
	c.t.Helper()
	for _, n := range nodes {
		must(c.t, n.Start())
	}
	for _, n := range nodes {
		poll.Within(c.t, patience, n.ID+" to be ready", n.Ready)
	}
}

// command runs "holdfast cluster" against the first node, and returns its output.
func (c *cluster) command(ctx context.Context, bin string, args ...string) (string, error) {
	args = append(append([]string{"cluster"}, args...), "--admin", c.Nodes[0].Admin)
	out, err := exec.CommandContext(ctx, bin, args...).CombinedOutput()
	return string(out), err
}

// awaitSettled waits until the cluster has a number of nodes, and at least so many stream groups with all their copies.
func (c *cluster) awaitSettled(nodes, groups int) {
	c.t.Helper()
	poll.Within(c.t, patience, "the placement to settle", func(ctx context.Context) error {
		var a nodecluster.Availability
		body, err := c.Nodes[0].Get(ctx, "/availability")
		if err != nil {
			return err
		}
		if err := json.Unmarshal(body, &a); err != nil {
			return err
		}
		return unsettled(&a, nodes, groups)
	})
}

func unsettled(a *nodecluster.Availability, nodes, groups int) error {
	var reachable, open int
	for _, n := range a.Nodes {
		if n.Reachable {
			reachable++
		}
	}
	for _, g := range a.Groups[min(1, len(a.Groups)):] {
		if p := g.Placement; p != nil && p.State != placement.New && p.Leader != "" && g.Healthy == 3 {
			open++
		}
	}
	if reachable != nodes || open < groups || a.MayFail < 1 {
		return fmt.Errorf("%d nodes, %d open groups, and %d nodes may fail", reachable, open, a.MayFail)
	}
	return nil
}
