package console

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	binDir = "../../../bin"
	webDir = "../../../node/admin/console/web"
	token  = "a-token-of-the-tëst-✓"
	// readOnlyToken is the token of support.
	readOnlyToken = "a-token-that-only-reads"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestVendoredChartLibraryEqualsItsPackage(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"LICENSE", "dist/uPlot.esm.js", "dist/uPlot.min.css"} {
		want, err := os.ReadFile(filepath.Join("..", "node_modules", "uplot", file))
		check(t, err)
		got, err := os.ReadFile(filepath.Join(webDir, "uplot", filepath.Base(file)))
		if check(t, err); !bytes.Equal(got, want) {
			t.Errorf("%s differs from the package that package.json pins; copy it to %s/uplot", file, webDir)
		}
	}
}

func start(t *testing.T, nodes int, args ...string) *process.Cluster {
	t.Helper()
	c := processtest.New(t, process.Config{Bin: filepath.Join(binDir, "holdfast"), Nodes: nodes, Args: args})
	check(t, c.StartAll())
	return c
}

func TestBrowser(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	users, tokenFile := filepath.Join(t.TempDir(), "nats.conf"), filepath.Join(t.TempDir(), "token")
	check(t, os.WriteFile(users, []byte("accounts { SHOP { jetstream: enabled, users: [{user: u, password: p}] } }"), 0o600))
	check(t, os.WriteFile(tokenFile, []byte(token), 0o600))
	readOnlyFile := filepath.Join(t.TempDir(), "read-only")
	check(t, os.WriteFile(readOnlyFile, []byte(readOnlyToken), 0o600))

	open := start(t, 3)
	locked := start(t, 1, "--nats-config", users)
	guarded := start(t, 1, "--nats-config", users, "--admin-token-file", tokenFile, "--admin-read-only-token-file", readOnlyFile,
		"--admin-hide-payloads=false")
	onCall, statistics, workflows := start(t, 1), start(t, 1), start(t, 1)
	for _, c := range []*process.Cluster{open, locked, guarded, onCall, statistics, workflows} {
		check(t, c.WaitReady(ctx))
	}
	leader, err := open.Leader(ctx, 1)
	check(t, err)
	i := slices.Index(open.Nodes, leader)
	follower, other := open.Nodes[(i+1)%3], open.Nodes[(i+2)%3]

	runScript(ctx, t, "browser.mjs", "TOKEN="+token, "READ_ONLY_TOKEN="+readOnlyToken,
		"OPEN="+follower.Admin+","+follower.Client,
		"LOCKED="+locked.Nodes[0].Admin+","+locked.Nodes[0].Client,
		"GUARDED="+guarded.Nodes[0].Admin+","+guarded.Nodes[0].Client,
		"ONCALL="+onCall.Nodes[0].Admin+","+onCall.Nodes[0].Client,
		"STATISTICS="+statistics.Nodes[0].Admin+","+statistics.Nodes[0].Client,
		"WORKFLOWS="+workflows.Nodes[0].Admin+","+workflows.Nodes[0].Client,
		"PIDS="+strconv.Itoa(other.PID())+","+strconv.Itoa(leader.PID())+","+strconv.Itoa(follower.PID()))
}

func TestBrowserAfterAnOutage(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	const proxyToken = "the-token-of-the-proxy"
	tokenFile, readOnlyFile := filepath.Join(t.TempDir(), "token"), filepath.Join(t.TempDir(), "read-only")
	check(t, os.WriteFile(tokenFile, []byte(proxyToken), 0o600))
	check(t, os.WriteFile(readOnlyFile, []byte(readOnlyToken), 0o600))
	c := start(t, 3, "--groups", "1", "--admin-token-file", tokenFile, "--admin-read-only-token-file", readOnlyFile,
		"--admin-proxy", "127.0.0.0/8")
	check(t, c.WaitReady(ctx))
	a, b, own := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	runScript(ctx, t, "outage.mjs", "TOKEN="+proxyToken, "READ_ONLY_TOKEN="+readOnlyToken, "OUTAGE="+own.Admin+","+own.Client,
		fmt.Sprintf("PIDS={%q:%d,%q:%d}", a.ID, a.PID(), b.ID, b.PID()))
	for _, action := range []string{"run-all", "cancel-all", "pause-schedule"} {
		if !regexp.MustCompile(action + ".*on-call@example.com").MatchString(own.Events(1000)) {
			t.Errorf("the log does not name the user of %s", action)
		}
	}
}

func runScript(ctx context.Context, t *testing.T, script string, env ...string) {
	t.Helper()
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal("chromium is not on PATH; install the Debian package chromium, or link a Chrome to that name")
	}
	cmd := exec.CommandContext(ctx, "node", "--test-reporter=spec", script)
	cmd.WaitDelay = time.Second
	cmd.Env = append(append(os.Environ(), "CHROMIUM="+chromium, "BIN="+binDir), env...)
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	check(t, err)
}
