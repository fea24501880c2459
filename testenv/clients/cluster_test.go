package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// binDir is where `make clients` builds holdfast and nats.
const binDir = "../../bin"

// streamGroup is the Raft group that holds every stream with the default settings.
const streamGroup = 1

// objectBytes is the size of the test objects. The default is several flow control windows.
func objectBytes() int {
	if os.Getenv("SOAK") == "1" {
		return 300 << 20
	}
	return 5 << 20
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bounded returns a context that ends a test that hangs.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

type cluster struct {
	*process.Cluster
	bin string
	url string   // of a node that does not lead the streams, if there is one
	env []string // further variables of its clients
}

func startCluster(t *testing.T, size int) cluster {
	t.Helper()
	return startClusterIn(t, t.TempDir(), size)
}

// startClusterIn keeps the data of the nodes in the subdirectories n1, n2 and so on.
func startClusterIn(t *testing.T, dir string, size int, flags ...string) cluster {
	t.Helper()
	bin, err := filepath.Abs(binDir)
	check(t, err)
	nodes := processtest.Start(t, process.Config{Bin: filepath.Join(bin, "holdfast"), Dir: dir, Nodes: size, Args: flags})
	leader, err := nodes.Leader(bounded(t), streamGroup)
	check(t, err)
	next := nodes.Nodes[(slices.Index(nodes.Nodes, leader)+1)%size]
	return cluster{Cluster: nodes, bin: bin, url: "nats://" + next.Client}
}

// onOneAndThreeNodes runs a test on a new cluster of each size.
func onOneAndThreeNodes(t *testing.T, test func(*testing.T, cluster)) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprintf("nodes=%d", size), func(t *testing.T) {
			t.Parallel()
			test(t, startCluster(t, size))
		})
	}
}

// command prepares a client program for the cluster. The user's own NATS settings do not reach it.
func (c cluster) command(t *testing.T, program string, args ...string) *exec.Cmd {
	home := t.TempDir()
	cmd := exec.CommandContext(bounded(t), program, args...)
	cmd.WaitDelay = time.Second
	cmd.Env = []string{
		"PATH=" + c.bin + string(os.PathListSeparator) + os.Getenv("PATH"), "HOME=" + home, "TMPDIR=" + home,
		"NATS_URL=" + c.url, "NODES=" + strconv.Itoa(len(c.Nodes)), "OBJECT_BYTES=" + strconv.Itoa(objectBytes()),
	}
	cmd.Env = append(cmd.Env, c.env...)
	return cmd
}

// run runs a client program and returns its output.
func (c cluster) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := c.command(t, program, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func connect(t *testing.T, url string) jetstream.JetStream {
	t.Helper()
	nc, err := nats.Connect(url)
	check(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	check(t, err)
	return js
}

func receive[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case v, ok := <-from:
		if !ok {
			t.Fatal("the channel was closed")
		}
		return v
	case <-bounded(t).Done():
		t.Fatal("nothing was received")
		panic("unreachable")
	}
}
