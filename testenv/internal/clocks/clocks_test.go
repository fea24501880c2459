package clocks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func newQueues(t *testing.T, js jetstream.JetStream, prefix string, count int) (queues []*queue) {
	t.Helper()
	for i := range count {
		q := newQueue(t, js, fmt.Sprint(prefix, i))
		q.keep()
		queues = append(queues, q)
	}
	return queues
}

// awaitStatus waits until "cluster status" prints all texts, and none of the absent ones.
func (c *cluster) awaitStatus(bin string, texts []string, absent ...string) {
	c.t.Helper()
	poll.Within(c.t, patience, "the output of cluster status", func(ctx context.Context) error {
		out, err := c.command(ctx, bin, "status")
		for _, text := range texts {
			if !strings.Contains(out, text) {
				err = errors.Join(err, fmt.Errorf("%q is missing in:\n%s", text, out))
			}
		}
		for _, text := range absent {
			if strings.Contains(out, text) {
				err = errors.Join(err, fmt.Errorf("%q is in:\n%s", text, out))
			}
		}
		return err
	})
}

func TestAClusterGrowsAndShrinksWithWrongClocks(t *testing.T) {
	bin := build(t, moduleRoot)
	c := newCluster(t, bin)
	c.start(c.Nodes...)
	js := testcluster.Connect(t, c.URLs(), nats.MaxReconnects(-1), nats.IgnoreDiscoveredServers())
	var stops []func()
	run := func(queues []*queue) []*queue {
		for _, q := range queues {
			q.work()
			stops = append(stops, q.load())
		}
		return queues
	}
	queues := run(newQueues(t, js, "old", 3))

	for _, wall := range []time.Duration{time.Hour, -year, 0} {
		must(t, c.Add(nodeArgs...))
		c.setWall(c.Nodes[len(c.Nodes)-1], wall)
	}
	added := c.Nodes[3:]
	c.start(added...)
	c.awaitSettled(6, 6)
	queues = append(queues, run(newQueues(t, js, "new", 9))...)
	c.awaitStatus(bin, []string{
		"Warning: the wall clock of n4 is 1h0m0s ahead of the cluster's clock",
		"Warning: the wall clock of n5 is 8760h0m0s behind the cluster's clock",
	})
	if !strings.Contains(added[0].Log(1<<20), "a clock is wrong") {
		t.Error("n4 has logged no warning")
	}
	for _, q := range queues {
		if by := q.ahead(); by.Abs() > 5*time.Second {
			t.Errorf("%s: the clock is off by %v", q.name, by)
		}
		q.scheduleAt(time.Now().Add(10 * time.Second))
	}

	var leaving sync.WaitGroup
	for _, n := range added {
		leaving.Go(func() {
			if err := n.Stop(); err != nil {
				t.Error(err)
			}
		})
	}
	leaving.Wait()
	c.awaitSettled(3, 1)
	c.awaitStatus(bin, nil, "clock")
	for _, stop := range stops {
		stop()
	}
	var ran int
	for _, q := range queues {
		q.drain(1)
		q.mu.Lock()
		ran += q.ran
		q.mu.Unlock()
	}
	t.Logf("%d jobs ran", ran)
}

// lastWithoutTimelines is release 0.5.0.
const lastWithoutTimelines = "c63cfddc"

func buildRelease(t *testing.T) string {
	t.Helper()
	source, err := harness.Unpack(t.Context(), moduleRoot, lastWithoutTimelines)
	must(t, err)
	defer func() { must(t, os.RemoveAll(source)) }()
	return build(t, source)
}

func TestOneCommandRepairsTheDataOfAReleaseWhoseClockIsAhead(t *testing.T) {
	bin := build(t, moduleRoot)
	old := buildRelease(t)
	c := newCluster(t, old)
	for _, n := range c.Nodes {
		c.setWall(n, 0)
	}
	c.start(c.Nodes...)
	js := testcluster.Connect(t, c.URLs(), nats.MaxReconnects(-1))
	neighbour := newQueues(t, js, "neighbour", 1)[0]

	// The groups that this node starts keep its time.
	c.setWall(c.Nodes[2], time.Hour)
	poll.Within(t, patience, "more groups", func(ctx context.Context) error {
		_, err := c.command(ctx, old, "groups", "9")
		return err
	})
	c.awaitSettled(3, 9)
	var broken *queue
	for _, q := range newQueues(t, js, "q", 18) {
		if q.ahead() > time.Minute {
			broken = q
		}
	}
	if broken == nil || neighbour.ahead().Abs() > 5*time.Second {
		t.Fatal("the release has no group that is ahead beside one that is right")
	}
	c.setWall(c.Nodes[2], 0)
	due := time.Now().Add(90 * time.Second)
	for i := range 20 {
		broken.enqueueAt(due.Add(time.Duration(i+1) * time.Millisecond))
		broken.enqueueAfter(90 * time.Second)
	}
	broken.scheduleAt(due)

	for _, n := range c.Nodes {
		must(t, n.Stop())
		n.SetBinary(bin)
	}
	c.start(c.Nodes...)
	c.awaitSettled(3, 9)
	c.awaitStatus(bin, []string{"its clock is 1h0m0s ahead of the wall clocks", "accept-clock --backwards"})
	c.awaitLevel()
	neighbour.work()
	before := neighbour.errors()
	stop := neighbour.load()
	out, err := c.command(t.Context(), bin, "accept-clock", "--backwards")
	if err != nil || !strings.Contains(out, "Its timestamps stay 1h0m0s ahead") {
		t.Fatalf("accept-clock --backwards: %v\n%s", err, out)
	}
	t.Logf("%v before the jobs are due:\n%s", time.Until(due).Round(time.Second), out)
	c.awaitStatus(bin, nil, "clock")
	broken.work()
	broken.enqueueAt(time.Now().Add(delay))
	broken.drain(1)
	stop()
	neighbour.drain(0)
	if err := neighbour.errors(); fmt.Sprint(err) != fmt.Sprint(before) || neighbour.ahead().Abs() > 5*time.Second {
		t.Errorf("the neighbour is %v ahead, and has seen: %v", neighbour.ahead(), err)
	}
	c.checkRestore(bin, broken.name)
}

// checkRestore restores a backup on a single node, where the set times of a queue that is ahead must still be right.
func (c *cluster) checkRestore(bin, name string) {
	t, dir := c.t, c.t.TempDir()
	archive := filepath.Join(dir, "archive")
	for _, args := range [][]string{
		{"backup", archive, "--admin", c.Nodes[0].Admin},
		{"restore", archive, "--data-dir", filepath.Join(dir, "n1"), "--node-id", "n1"},
	} {
		if out, err := exec.CommandContext(t.Context(), bin, args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	must(t, c.KillAll())
	nodes, err := process.New(process.Config{Bin: bin, Dir: dir, Nodes: 1, Args: nodeArgs})
	must(t, err)
	t.Cleanup(nodes.Close)
	restored := &cluster{Cluster: nodes, t: t}
	restored.start(nodes.Nodes...)
	restored.awaitStatus(bin, nil, "clock")
	q := newQueue(t, testcluster.Connect(t, nodes.URLs()), name)
	q.work()
	q.enqueueAt(time.Now().Add(delay))
	q.drain(1)
}

// awaitLevel waits until the upgrade has taken effect.
func (c *cluster) awaitLevel() {
	want := fmt.Sprintf("holdfast_feature_level %d\n", replication.FeatureLevel)
	for _, n := range c.Nodes {
		poll.Within(c.t, patience, "the feature level", func() bool {
			metrics, _ := n.Get(c.t.Context(), "/metrics")
			return strings.Contains(string(metrics), want)
		})
	}
}
