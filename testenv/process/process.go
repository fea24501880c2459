package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

// Build compiles the binary under test into dir, with build tags if any, and
// returns its path. root is the directory of the module.
func Build(ctx context.Context, root, dir string, tags ...string) (string, error) {
	out := filepath.Join(dir, "holdfast")
	args := []string{"build", "-o", out}
	if len(tags) > 0 {
		args = append(args, "-tags", strings.Join(tags, ","))
	}
	cmd := exec.CommandContext(ctx, "go", append(args, "./cmd/holdfast")...)
	cmd.Dir = root
	if b, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building cmd/holdfast: %w\n%s", err, b)
	}
	return out, nil
}

// Node is one node: its addresses stay the same over restarts.
type Node struct {
	ID     string
	Client string // host:port of NATS
	Admin  string
	Env    []string // beside the environment of this process, from the next Start on
	serf   string
	raft   string
	args   []string
	secret []string // the variable with clusterSecret, if the node may have logins
	bin    string
	log    string

	child *Child // nil before the first Start
}

// Cluster is some nodes on this machine.
type Cluster struct {
	Dir   string
	Nodes []*Node
	bin   string
	peers bool
	ports freeport.Ports
}

// clusterSecret lets nodes with logins form a cluster.
const clusterSecret = "the-secret-of-a-test-cluster-on-loopback"

// Config says what a cluster is like.
type Config struct {
	Bin   string
	Dir   string // data directories and logs; the caller removes it
	Nodes int
	Args  []string // further flags of every node
	Peers bool     // gives the nodes a fixed membership with --peers, in place of gossip
}

// New prepares a cluster of founders; Start starts each.
func New(c Config) (*Cluster, error) {
	cl := &Cluster{Dir: c.Dir, bin: c.Bin, peers: c.Peers}
	for range c.Nodes {
		expect := []string{}
		if c.Nodes > 1 && !c.Peers {
			expect = append(expect, "--bootstrap-expect", strconv.Itoa(c.Nodes))
		}
		if err := cl.Add(append(expect, c.Args...)...); err != nil {
			return nil, err
		}
	}
	if c.Peers {
		var peers []string
		for _, n := range cl.Nodes {
			peers = append(peers, n.ID+"="+n.raft)
		}
		for _, n := range cl.Nodes {
			n.args = append(n.args, "--peers", strings.Join(peers, ","))
		}
	}
	return cl, nil
}

// Add prepares one more node with the given flags. With gossip, it joins the first node.
func (c *Cluster) Add(args ...string) error {
	var ports [5]string
	for i := range ports {
		var err error
		ports[i], err = c.ports.Address()
		if err != nil {
			return err
		}
	}
	id := fmt.Sprintf("n%d", len(c.Nodes)+1)
	n := &Node{
		ID: id, Client: ports[0], Admin: ports[1], serf: ports[2], raft: ports[3], bin: c.bin,
		log: filepath.Join(c.Dir, id+".log"),
	}
	n.args = append([]string{
		"serve", "--node-id", id, "--data-dir", filepath.Join(c.Dir, id), "--listen", n.Client,
		"--admin-listen", n.Admin, "--serf-listen", n.serf, "--raft-listen", n.raft, "--route-listen", ports[4],
	}, args...)
	if slices.Contains(args, "--nats-config") || slices.Contains(args, "--nats-leaf-url") {
		n.secret = []string{"HOLDFAST_CLUSTER_SECRET=" + clusterSecret}
	}
	if len(c.Nodes) > 0 && !c.peers {
		n.args = append(n.args, "--join", c.Nodes[0].serf)
	}
	c.Nodes = append(c.Nodes, n)
	return nil
}

// Start starts the process of a node.
func (n *Node) Start() error {
	if n.Running() {
		return fmt.Errorf("node %s runs already", n.ID)
	}
	child, err := StartChild(n.log, slices.Concat(n.secret, n.Env), n.bin, n.args...)
	if err == nil {
		n.child = child
	}
	return err
}

// Running says whether the process lives.
func (n *Node) Running() bool {
	return n.child != nil && n.child.Running()
}

// PID is the process id, 0 before the first Start.
func (n *Node) PID() int {
	if n.child == nil {
		return 0
	}
	return n.child.PID()
}

// Exited waits until the process has ended and returns its exit code, -1 if a signal
// ended it.
func (n *Node) Exited(ctx context.Context) (int, error) {
	if n.child == nil {
		return 0, fmt.Errorf("node %s was never started", n.ID)
	}
	select {
	case <-n.child.Done():
		return n.child.ExitCode(), nil
	case <-ctx.Done():
		return 0, fmt.Errorf("node %s still runs: %w", n.ID, ctx.Err())
	}
}

// Kill ends the process with SIGKILL and waits until it is gone.
func (n *Node) Kill() error { return n.end(syscall.SIGKILL) }

// Stop asks the process to stop (SIGTERM) and waits until it is gone.
func (n *Node) Stop() error { return n.end(syscall.SIGTERM) }

func (n *Node) end(s syscall.Signal) error {
	if err := n.Signal(s); err != nil || n.child == nil {
		return err
	}
	<-n.child.Done()
	return nil
}

// Signal sends a signal to the process, if it runs, and does not wait.
func (n *Node) Signal(s syscall.Signal) error {
	if n.child == nil {
		return nil
	}
	return n.child.Signal(s)
}

// KillAll ends every process at once with SIGKILL, and waits until they are gone.
func (c *Cluster) KillAll() error {
	var errs []error
	for _, n := range c.Nodes {
		errs = append(errs, n.Signal(syscall.SIGKILL))
	}
	for _, n := range c.Nodes {
		errs = append(errs, n.Kill())
	}
	return errors.Join(errs...)
}

// Log returns the end of what the node wrote.
func (n *Node) Log(bytes int) string {
	return harness.Tail(n.log, bytes)
}

// fromNATS marks the lines of a log that the node's NATS server wrote.
const fromNATS = `"logger":"nats"`

// Events returns the last lines of what the node wrote, without those of its NATS server: each route that opens or
// closes is several lines there, and hides what the node itself says.
func (n *Node) Events(lines int) string {
	b, err := os.ReadFile(n.log)
	if err != nil {
		return err.Error()
	}
	own := slices.DeleteFunc(strings.Split(strings.TrimSpace(string(b)), "\n"), func(line string) bool {
		return strings.Contains(line, fromNATS)
	})
	return strings.Join(own[max(0, len(own)-lines):], "\n")
}

// Status is a group as the admin listener shows it.
type Status struct {
	Group       int    `json:"group"`
	Role        string `json:"role"`
	Term        uint64 `json:"term"`
	Leader      string `json:"leader"`
	Commit      uint64 `json:"commit"`
	Applied     uint64 `json:"applied"`
	LastLog     uint64 `json:"last_log"`
	Replicating bool   `json:"replicating"`
	Members     []struct {
		Node  string `json:"node"`
		Voter bool   `json:"voter"`
	} `json:"members"`
}

// Raft returns the groups of a node.
func (n *Node) Raft(ctx context.Context) ([]Status, error) {
	b, err := n.Get(ctx, "/raft")
	if err != nil {
		return nil, err
	}
	var out []Status
	err = json.Unmarshal(b, &out)
	return out, err
}

// Get asks the admin listener for a path and returns the body; any status but 200 is an error.
func (n *Node) Get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return harness.Request(ctx, http.MethodGet, "http://"+n.Admin+path)
}

// Ready returns nil if the node says that it serves.
func (n *Node) Ready(ctx context.Context) error {
	if !n.Running() {
		return fmt.Errorf("node %s does not run; its log ends:\n%s", n.ID, n.Log(2000))
	}
	_, err := n.Get(ctx, "/readyz")
	return err
}

// StartAll starts every node that does not run.
func (c *Cluster) StartAll() error {
	for _, n := range c.Nodes {
		if !n.Running() {
			if err := n.Start(); err != nil {
				return err
			}
		}
	}
	return nil
}

// WaitReady waits until every running node serves.
func (c *Cluster) WaitReady(ctx context.Context) error {
	return Until(ctx, func() error {
		for _, n := range c.Nodes {
			if n.child == nil {
				continue
			}
			if err := n.Ready(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// Leader waits until the running nodes agree on the leader of a group, and returns it.
func (c *Cluster) Leader(ctx context.Context, group int) (*Node, error) {
	var leader *Node
	err := Until(ctx, func() error {
		leader = nil
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			groups, err := n.Raft(ctx)
			if err != nil {
				return err
			}
			if group >= len(groups) {
				return fmt.Errorf("node %s has %d groups", n.ID, len(groups))
			}
			if groups[group].Role == "leader" && groups[group].Replicating {
				leader = n
			}
		}
		if leader == nil {
			return fmt.Errorf("no node leads group %d", group)
		}
		return nil
	})
	return leader, err
}

// URLs are the client URLs of all nodes.
func (c *Cluster) URLs() string {
	var urls []string
	for _, n := range c.Nodes {
		urls = append(urls, "nats://"+n.Client)
	}
	return strings.Join(urls, ",")
}

// Close kills what still runs.
func (c *Cluster) Close() {
	for _, n := range c.Nodes {
		_ = n.Kill()
	}
}

// pollEvery is the pause between two looks at a condition.
const pollEvery = 50 * time.Millisecond

// Until calls f until it returns nil, or ctx ends; then it returns f's last error.
func Until(ctx context.Context, f func() error) error {
	return harness.Until(ctx, pollEvery, f)
}
