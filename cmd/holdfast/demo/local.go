package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/datadir"
	"github.com/holdfast-mq/holdfast/replication"
)

const (
	// localNodes is how many nodes bootstrap a local cluster, and how many it has by default.
	localNodes = 3
	// maxLocalNodes bounds --nodes.
	maxLocalNodes = 9
	// streamsGroup is the only group of a local cluster that holds streams.
	streamsGroup = 1
	// localPoll is the interval at which starting nodes are polled.
	localPoll = 100 * time.Millisecond
	// localReply bounds one reply of an admin listener.
	localReply = 2 * time.Second
	// localReady bounds the start of a local cluster, and the restart of one of its nodes.
	localReady = 60 * time.Second
	// localStop bounds a graceful shutdown.
	localStop = 20 * time.Second
)

// localCluster is several nodes on this machine, each in a process of its own.
type localCluster struct {
	program string
	nodes   []*process
}

// newLocalCluster describes nodes n1, n2 and so on with their files below dir. The first is the seed of the others.
func newLocalCluster(dir, profile string, each []ports) (*localCluster, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err = filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := datadir.CheckWritable(dir); err != nil {
		return nil, shell.Usage(fmt.Errorf("--dir: %w; give a directory that this user can create and write", err))
	}
	c := &localCluster{program: program}
	for i, p := range each {
		id := "n" + strconv.Itoa(i+1)
		n := &process{id: id, dir: filepath.Join(dir, id)}
		n.client, n.admin = loopbackAddress(p.client), loopbackAddress(p.admin)
		n.args = []string{
			"serve", "--node-id", id, "--data-dir", filepath.Join(n.dir, "data"), "--listen", n.client,
			"--raft-listen", loopbackAddress(p.raft), "--serf-listen", loopbackAddress(p.serf),
			"--route-listen", loopbackAddress(p.route),
			"--admin-listen", n.admin, "--bootstrap-expect", strconv.Itoa(min(len(each), localNodes)), "--profile", profile,
			"--log-format", "json",
		}
		if i > 0 {
			n.args = append(n.args, "--join", loopbackAddress(each[0].serf))
		}
		c.nodes = append(c.nodes, n)
	}
	return c, nil
}

// setCopies gives the nodes a number of copies, and spreads them over three zones.
func (c *localCluster) setCopies(copies string) {
	zones := []string{"a", "b", "c"}
	for i, n := range c.nodes {
		n.args = append(n.args, "--copies", copies, "--zone", zones[i%len(zones)])
	}
}

// startNodes starts every node and returns when all of them serve.
func (c *localCluster) startNodes(ctx context.Context) error {
	for _, n := range c.nodes {
		if err := n.startProcess(ctx, c.program); err != nil {
			return err
		}
	}
	// A node that exits keeps the others from serving, so all are watched at once.
	group, ctx := errgroup.WithContext(ctx)
	for _, n := range c.nodes {
		group.Go(func() error { return c.awaitReady(ctx, n) })
	}
	return group.Wait()
}

// awaitReady returns when a node serves.
func (c *localCluster) awaitReady(ctx context.Context, n *process) error {
	ctx, cancel := context.WithTimeout(ctx, localReady)
	defer cancel()
	tick := time.NewTicker(localPoll)
	defer tick.Stop()
	why := "no answer"
	run := n.current.Load()
	for {
		var h admin.Health
		if err := n.getAdmin(ctx, "/readyz", &h); err == nil {
			if h.OK {
				return nil
			}
			why = strings.Join(h.Reasons, "; ")
		}
		select {
		case <-tick.C:
		case <-run.exited:
			return fmt.Errorf("%s exited (%w); its log is %s", n.id, run.err, n.logFile())
		case <-ctx.Done():
			return fmt.Errorf("%s does not serve (%s): %w; its log is %s", n.id, why, ctx.Err(), n.logFile())
		}
	}
}

// findLeader returns the node that reports leading the streams' group in the highest term, or nil.
func (c *localCluster) findLeader(ctx context.Context) *process {
	var best *process
	var term uint64
	for _, n := range c.nodes {
		var groups []replication.Status
		if n.currentExecution() == nil || n.getAdmin(ctx, "/raft", &groups) != nil {
			continue
		}
		for i := range groups {
			g := &groups[i]
			if g.Group == streamsGroup && g.Role == replication.RoleLeader && g.Term >= term {
				best, term = n, g.Term
			}
		}
	}
	return best
}

// clientURLs returns the client URLs.
func (c *localCluster) clientURLs() []string {
	var out []string
	for _, n := range c.nodes {
		out = append(out, "nats://"+n.client)
	}
	return out
}

// stopNodes shuts all nodes down gracefully, in parallel.
func (c *localCluster) stopNodes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, localStop)
	defer cancel()
	errs := make([]error, len(c.nodes))
	var wg sync.WaitGroup
	for i, n := range c.nodes {
		wg.Go(func() { errs[i] = n.stopProcess(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Run runs the nodes until a signal.
func (c *LocalCmd) Run(env *shell.Env) (err error) {
	if c.Nodes < localNodes || c.Nodes > maxLocalNodes {
		return shell.Usage(fmt.Errorf("--nodes: is %d; give %d to %d", c.Nodes, localNodes, maxLocalNodes))
	}
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	each := make([]ports, c.Nodes)
	for i := range each {
		each[i] = fixedPorts(i)
		if err := each[i].checkFree(ctx); err != nil { // otherwise another cluster would reply in place of this one
			return shell.Usage(err)
		}
	}
	cluster, err := newLocalCluster(c.Dir, "lan", each)
	if err != nil {
		return err
	}
	if c.Copies != "all" {
		cluster.setCopies(c.Copies)
	}
	defer func() { err = errors.Join(err, cluster.stopNodes(env.Context)) }()
	env.Line("Starting %d nodes below %s …", c.Nodes, shell.Absolute(c.Dir))
	if err := cluster.startNodes(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	env.Line("\nThe nodes serve; they found each other by gossip from one seed.\n")
	for _, n := range cluster.nodes {
		env.Line("  %s  clients nats://%s  admin http://%s  log %s", n.id, n.client, n.admin, n.logFile())
	}
	env.Line("\nThe web console is at http://%s/, and on the admin address of each other node.", cluster.nodes[0].admin)
	env.Line("\nNext, in another terminal:\n")
	for _, line := range FirstSteps(strings.Join(cluster.clientURLs(), ",")) {
		env.Line("  %s", line)
	}
	env.Line("  holdfast cluster status --admin %s", cluster.nodes[0].admin)
	env.Line("\nCtrl-C stops them all.")
	return cluster.watchNodes(ctx, env)
}

// watchNodes reports each node that exits. It returns when ctx ends, or with an error when no node is left.
func (c *localCluster) watchNodes(ctx context.Context, env *shell.Env) error {
	ended := make(chan *process, len(c.nodes))
	for _, n := range c.nodes {
		exited := n.current.Load().exited
		go func() { <-exited; ended <- n }()
	}
	for range c.nodes {
		select {
		case <-ctx.Done():
			env.Line("Stopping …")
			return nil
		case n := <-ended:
			how := "graceful shutdown"
			if err := n.current.Load().err; err != nil {
				how = err.Error()
			}
			env.Line("%s has exited: %s; its log is %s", n.id, how, n.logFile())
		}
	}
	return errors.New("all nodes have exited")
}

// FirstSteps returns commands that create a queue, enqueue a job and run it.
func FirstSteps(url string) []string {
	return []string{
		"export NATS_URL=" + url,
		"holdfast queue add ORDERS",
		"holdfast job add ORDERS new coffee",
		"holdfast work ORDERS -- sh -c 'echo \"making $(cat)\" >&2'",
	}
}
