package demo

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// TestLocalCluster runs three real processes: they find each other, one of them is
// killed and comes back, and all of them stop in order.
func TestLocalCluster(t *testing.T) {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	c, err := newLocalCluster(dir, "lan", reserved(t))
	if err != nil {
		t.Fatal(err)
	}
	c.program = binary
	defer func() {
		if err := c.stopNodes(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	if err := c.startNodes(ctx); err != nil {
		t.Fatal(err)
	}
	leader := c.findLeader(ctx)
	if leader == nil {
		t.Fatal("ready without a leader")
	}
	if err := leader.killProcess(); err != nil {
		t.Fatal(err)
	}
	if err := leader.killProcess(); err == nil || !strings.Contains(err.Error(), "is not running") {
		t.Errorf("a second kill: %v", err)
	}
	for next := leader; next == leader || next == nil; next = c.findLeader(ctx) {
		select {
		case <-time.After(localPoll):
		case <-ctx.Done():
			t.Fatal("nobody took over")
		}
	}
}

// TestDirectoryInUse: a second node on a directory waits for the first one, then
// is refused by its name, and the first one stops in order.
func TestDirectoryInUse(t *testing.T) {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	dir := t.TempDir()
	c, err := newLocalCluster(dir, "lan", reserved(t)[:1])
	if err != nil {
		t.Fatal(err)
	}
	c.program = binary
	defer func() {
		if err := c.stopNodes(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	if err := c.startNodes(t.Context()); err != nil {
		t.Fatal(err)
	}
	second := &process{id: "second", dir: filepath.Join(dir, "second"), args: c.nodes[0].args}
	if err := second.startProcess(t.Context(), c.program); err != nil {
		t.Fatal(err)
	}
	r := second.current.Load()
	<-r.exited
	b, err := os.ReadFile(second.logFile())
	if err != nil {
		t.Fatal(err)
	}
	var code interface{ ExitCode() int }
	want := "is in use by process"
	if !errors.As(r.err, &code) || code.ExitCode() != shell.ExitUsage || !strings.Contains(string(b), want) ||
		!strings.Contains(string(b), "--data-dir") {
		t.Errorf("%v: %s", r.err, b)
	}
	// The files of a running node are nobody else's.
	data := filepath.Join(c.nodes[0].dir, "data")
	if code, _, errs := try(t, "check", data); code != shell.ExitUsage || !strings.Contains(errs, want) {
		t.Errorf("check of a running node: %d %s", code, errs)
	}
	// The node has flushed its state for its feature level, so only a later change waits in the log.
	if code, _, errs := try(t, "queue", "add", "Q", "--server", c.nodes[0].client); code != shell.ExitOK {
		t.Fatalf("queue add: %d %s", code, errs)
	}
	if err := c.stopNodes(context.Background()); err != nil {
		t.Fatal(err)
	}
	b, err = os.ReadFile(c.nodes[0].logFile())
	if err != nil || regexp.MustCompile(`"level":"(warn|error)"`).Match(b) {
		t.Errorf("a healthy start and stop logged a warning (%v):\n%s", err, b)
	}
	checkStopped(t, data)
}

// checkStopped verifies the files that a node left, and that damage is found in them.
func checkStopped(t *testing.T, data string) {
	t.Helper()
	code, out, errs := try(t, "check", data)
	if code != shell.ExitOK || !strings.Contains(out, "node n1, cluster ") ||
		!strings.Contains(out, "group 0: ok: log 1..") ||
		!strings.Contains(out, "group 1: ok: log 1..") {
		t.Errorf("check: %d %s %s", code, out, errs)
	}
	if code, out, errs := try(t, "dump", "--log", data); code != shell.ExitOK ||
		!strings.Contains(out, "entry 1 term 1") || !strings.Contains(out, "entries waiting in the log: ") {
		t.Errorf("dump: %d %s %s", code, out, errs)
	}
	if code, _, errs := try(t, "dump", "--group", "2", data); code != shell.ExitUsage ||
		!strings.Contains(errs, "there are [0 1]") {
		t.Errorf("dump of group 2: %d %s", code, errs)
	}
	segments, err := filepath.Glob(filepath.Join(data, "groups", "1", "log", "*.seg"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	f, err := os.OpenFile(segments[0], os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0x55}, 100); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	code, out, errs = try(t, "check", data)
	if code != shell.ExitCorrupt || !strings.Contains(out, "group 1: CORRUPT") ||
		!strings.Contains(out, segments[0]) ||
		!strings.Contains(out, "group 0: ok") || !strings.Contains(errs, "1 corrupt") {
		t.Errorf("check of damage: %d %s %s", code, out, errs)
	}
}

func TestLocalClusterFailsWhenNoNodeIsLeft(t *testing.T) {
	t.Parallel()
	c, err := newLocalCluster(t.TempDir(), "lan", make([]ports, localNodes))
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes {
		run := &execution{exited: make(chan struct{}), err: errors.New("exit status 1")}
		close(run.exited)
		n.current.Store(run)
	}
	var out strings.Builder
	if err := c.watchNodes(t.Context(), &shell.Env{Stdout: &out}); err == nil {
		t.Error("no error, although every node has exited")
	}
	if got := strings.Count(out.String(), "exit status 1"); got != localNodes {
		t.Errorf("%d exits reported, want %d:\n%s", got, localNodes, &out)
	}
}

func TestLocalClusterNamesTheNodeThatExitsAtItsStart(t *testing.T) {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	each := reserved(t)
	var lc net.ListenConfig
	taken, err := lc.Listen(t.Context(), "tcp", loopbackAddress(each[1].raft))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	c, err := newLocalCluster(t.TempDir(), "lan", each)
	if err != nil {
		t.Fatal(err)
	}
	c.program = binary
	if err := c.startNodes(t.Context()); err == nil || !strings.Contains(err.Error(), "n2 exited") {
		t.Errorf("a start with n2's port in use: %v", err)
	}
	_ = c.stopNodes(context.Background()) // the other nodes may not handle signals yet
}

func TestLocalClusterRejectsADirectoryItCannotCreate(t *testing.T) {
	t.Parallel()
	_, err := newLocalCluster(filepath.Join(os.Args[0], "below"), "lan", nil)
	if err == nil || !strings.Contains(err.Error(), "--dir") {
		t.Errorf("a directory below a file: %v", err)
	}
}
