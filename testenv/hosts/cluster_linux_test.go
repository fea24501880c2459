package hosts

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// stall separates a hang from slow progress on a loaded machine.
	stall = 30 * time.Second
	// With default settings there are two Raft groups.
	metadataGroup, streamGroup = 0, 1

	clientToken = "the-token-of-the-clients"
	adminToken  = "the-token-of-the-operator"
)

// tokens are the variables of nodes and commands. Unlike a flag, a variable that a release does not know is no error.
var tokens = []string{"HOLDFAST_CLIENT_TOKEN=" + clientToken, "HOLDFAST_ADMIN_TOKEN=" + adminToken}

// A node is a holdfast process on a host of its own.
type node struct {
	*host
	*process.Child

	zone string
}

// A cluster does to nodes what an operator or an autoscaler would do.
type cluster struct {
	*network
	bin, logs string
	secrets   []string // the secret file of new hosts
	nodes     []*node  // those that have not been terminated

	// These apply from the next start of a node.
	flags, env []string
	zones      int // hosts are dealt to this many zones; 0 for none
	// diskBytes is the size of the file system that each new host gets for its data; 0 for none.
	diskBytes int
}

func (c *cluster) newSecret() string {
	out, err := exec.Command(c.bin, "secret", "new").Output()
	must(c.t, err)
	return strings.TrimSpace(string(out))
}

func (h *host) secretFile() string { return filepath.Join(h.dir, "cluster.secret") }

func (h *host) writeSecrets(secrets ...string) error {
	return os.WriteFile(h.secretFile(), []byte(strings.Join(secrets, "\n")+"\n"), 0o600)
}

// launch starts nodes on new hosts at the same time and waits until they are ready.
func (c *cluster) launch(count int) []*node {
	added := c.provision(count)
	for _, n := range added {
		c.start(n)
	}
	c.awaitReady(added...)
	return added
}

// provision creates the hosts of new nodes.
func (c *cluster) provision(count int) []*node {
	var added []*node
	for range count {
		n := &node{host: c.addHost()}
		must(c.t, n.writeSecrets(c.secrets...))
		if c.zones > 0 {
			n.zone = fmt.Sprint("zone-", c.added%c.zones)
		}
		if c.diskBytes > 0 {
			must(c.t, os.Mkdir(n.dataDir(), 0o700))
			must(c.t, syscall.Mount("tmpfs", n.dataDir(), "tmpfs", 0, fmt.Sprintf("size=%d,mode=700", c.diskBytes)))
		}
		added = append(added, n)
	}
	c.nodes = append(c.nodes, added...)
	c.updateNames()
	return added
}

func (h *host) dataDir() string { return filepath.Join(h.dir, "data") }

func (c *cluster) updateNames() {
	var hosts []*host
	for _, n := range c.nodes {
		hosts = append(hosts, n.host)
	}
	c.publishNames(hosts)
}

// start runs the one command line that every node has.
func (c *cluster) start(n *node) {
	command := append([]string{
		c.bin, "serve", "--node-id", n.name, "--data-dir", n.dataDir(), "--bind", n.addr.String(),
		"--cluster-secret-file", n.secretFile(), "--bootstrap-expect", "3", "--join", clusterName,
	}, c.flags...)
	if n.zone != "" {
		command = append(command, "--zone", n.zone)
	}
	env := slices.Concat(tokens, c.env)
	child, err := process.StartChild(filepath.Join(c.logs, n.name+".log"), env, "nsenter", n.enter(command...)...)
	must(c.t, err)
	c.t.Cleanup(func() { _ = child.Kill() })
	n.Child = child
}

func (c *cluster) awaitReady(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		poll.Within(c.t, stall, n.name+" to be ready", func() error {
			if !n.Running() {
				c.t.Fatalf("%s exited with code %d:\n%s", n.name, n.ExitCode(), n.Tail(2000))
			}
			_, err := n.get("/readyz")
			return err
		})
	}
}

// okToStop runs `holdfast cluster ok-to-stop` on a node's host.
func (c *cluster) okToStop(n *node) error {
	_, err := c.output(n, "cluster", "ok-to-stop")
	return err
}

// output runs holdfast on a node's host. An error contains the output too.
func (c *cluster) output(n *node, args ...string) (string, error) {
	cmd := exec.Command("nsenter", append(n.enter(c.bin), args...)...)
	cmd.Env = append(os.Environ(), tokens...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return string(out), err
}

// stop sends SIGTERM to nodes at the same time and waits for their exit.
func (c *cluster) stop(nodes ...*node) {
	c.t.Helper()
	for _, n := range nodes {
		poll.Within(c.t, stall, "ok-to-stop on "+n.name, func() error { return c.okToStop(n) })
	}
	for _, n := range nodes {
		must(c.t, n.Signal(syscall.SIGTERM))
	}
	for _, n := range nodes {
		poll.Within(c.t, stall, n.name+" to exit", func() error {
			if n.Running() {
				return errors.New("it is still running")
			}
			return nil
		})
		if n.ExitCode() != 0 {
			c.t.Fatalf("%s exited with code %d after SIGTERM:\n%s", n.name, n.ExitCode(), n.Tail(2000))
		}
	}
}

// terminate takes away the hosts of nodes that have exited. Their addresses no longer reply, even with a reset.
func (c *cluster) terminate(nodes ...*node) {
	for _, n := range nodes {
		c.disconnect(n.host)
	}
	c.nodes = c.except(nodes...)
	c.updateNames()
}

// except returns the other nodes.
func (c *cluster) except(nodes ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return slices.Contains(nodes, n) })
}

// reloadSecrets rewrites the secret file of each node in turn, sends SIGHUP and waits for the log to confirm it.
func (c *cluster) reloadSecrets(secrets ...string) {
	c.t.Helper()
	c.secrets = secrets
	for _, n := range c.nodes {
		reloads := func() int { return strings.Count(n.output(), `"reloaded"`) }
		before := reloads()
		must(c.t, n.writeSecrets(secrets...))
		must(c.t, n.Signal(syscall.SIGHUP))
		poll.Within(c.t, stall, n.name+" to reload", func() error {
			if reloads() == before {
				return errors.New(`its log has no new "reloaded"`)
			}
			return nil
		})
	}
}

func (n *node) output() string { return n.Tail(1 << 30) }

// get asks the node's admin listener, which by default is reachable only from its host. Any status but 200 is an error.
func (n *node) get(path string) ([]byte, error) {
	client := http.Client{Transport: &http.Transport{DialContext: n.dial, DisableKeepAlives: true}, Timeout: 5 * time.Second}
	request, err := http.NewRequest(http.MethodGet, "http://127.0.0.1:8222"+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+adminToken)
	resp, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s on %s: %s: %s", path, n.name, resp.Status, body)
	}
	return body, err
}

// A member is an entry of /members.
type member struct {
	ID, Gossip   string
	Votes, Leads []int
}

func (n *node) members() (members []member, err error) {
	err = n.getJSON("/members", &members)
	return members, err
}

func (n *node) getJSON(path string, into any) error {
	body, err := n.get(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// leader returns the node that leads the queue's group.
func (c *cluster) leader() (leader *node) {
	c.t.Helper()
	poll.Within(c.t, stall, "a leader", func() error {
		for _, n := range c.nodes {
			members, err := n.members()
			if err != nil {
				return err
			}
			if slices.ContainsFunc(members, func(m member) bool { return m.ID == n.name && slices.Contains(m.Leads, streamGroup) }) {
				leader = n
				return nil
			}
		}
		return errors.New("no node leads the queue's group")
	})
	return leader
}

// awaitVoters waits until every node reports that exactly the current nodes are the voters of both groups.
func (c *cluster) awaitVoters() {
	c.t.Helper()
	poll.Within(c.t, stall, "the running nodes to be the voters", func() error {
		return errors.Join(
			c.listed(func(m member) bool { return slices.Contains(m.Votes, metadataGroup) }),
			c.listed(func(m member) bool { return slices.Contains(m.Votes, streamGroup) }))
	})
}

// listed checks that on every node the members that match are exactly the current nodes.
func (c *cluster) listed(match func(member) bool) error {
	want := make(map[string]bool)
	for _, n := range c.nodes {
		want[n.name] = true
	}
	for _, n := range c.nodes {
		members, err := n.members()
		if err != nil {
			return err
		}
		got := make(map[string]bool)
		for _, m := range members {
			if match(m) {
				got[m.ID] = true
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			return fmt.Errorf("members according to %s (-want +got):\n%s", n.name, diff)
		}
	}
	return nil
}
