package upgrade

import (
	"context"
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

	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	moduleRoot = "../../.."
	// patience bounds a wait for a condition; it is generous because the machine may be loaded.
	patience = 90 * time.Second
)

// The feature levels of the releases, which decide what a workload may use.
const (
	firstLevel   = 1  // 0.1.0
	jobsLevel    = 5  // 0.2.0: job queues, TTLs and backups
	historyLevel = 10 // 0.3.0: histories, batches, mirrors, sources, stream archives, --copies and stream moves
	stepsLevel   = 11 // 0.4.0: checkpoints, signals, children, services, named schedules and packed rows
	journalLevel = 12 // 0.5.0: journals, mailboxes, failure tasks, Celery results and `cluster groups`
	optionsLevel = 13 // 0.6.0: versions, cascades, jobs that are put off, unread messages and the fields of errors
	outputLevel  = 14 // 0.7.0: output, holds, bursts, receipts, kept jobs, linked records and the restore of one queue
	tenantsLevel = 15 // 0.8.0: the settings of tenants, erasing, large results, retry_failed, rewinds and verifications
	asksLevel    = 16 // 0.9.0: asks, large values, held runs, the options of tasks and agents
)

// levelOf returns the feature level of a revision from git history.
func levelOf(t *testing.T, release string) (level int) {
	t.Helper()
	out, err := exec.Command("git", "-C", moduleRoot, "grep", "-h", "^const FeatureLevel = ", release, "--", "replication").Output()
	if err == nil {
		_, err = fmt.Sscanf(string(out), "const FeatureLevel = %d", &level)
	}
	if err != nil {
		t.Fatalf("reading the feature level of %s from git: %v", release, err)
	}
	return level
}

// forEachRelease runs a subtest for each git revision in RELEASE, one at a time.
func forEachRelease(t *testing.T, test func(t *testing.T, release string)) {
	t.Helper()
	releases := strings.Fields(os.Getenv("RELEASE"))
	if len(releases) == 0 {
		t.Skip("builds releases from git history; run `make upgrade`")
	}
	t.Parallel()
	for _, release := range releases {
		t.Run(release, func(t *testing.T) { test(t, release) })
	}
}

// previousRelease returns the only release from which a cluster is upgraded by rolling.
func previousRelease(t *testing.T) string {
	t.Helper()
	release := os.Getenv("PREVIOUS_RELEASE")
	if release == "" {
		t.Skip("builds a release from git history; run `make upgrade`")
	}
	t.Parallel()
	return release
}

// builds has a directory for each result of buildOnce. The mutex also guards the source directory of withSource.
var builds struct {
	sync.Mutex

	dir  string
	done map[string]bool
}

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "holdfast-upgrade")
	if err != nil {
		panic(err)
	}
	builds.dir, builds.done = dir, map[string]bool{}
	m.Run()
	if err := os.RemoveAll(dir); err != nil {
		panic(err)
	}
}

// buildOnce returns the directory of a name, which build fills for the first test that needs it.
func buildOnce(t *testing.T, name string, build func(dir string)) string {
	builds.Lock()
	defer builds.Unlock()
	dir := filepath.Join(builds.dir, name)
	if !builds.done[name] {
		must(t, os.RemoveAll(dir))
		build(dir)
		builds.done[name] = true
	}
	return dir
}

// withSource unpacks a revision from git history. The caller holds the mutex of builds.
func withSource(t *testing.T, release string, use func(source string)) {
	source, err := harness.Unpack(t.Context(), moduleRoot, release)
	must(t, err)
	defer func() { must(t, os.RemoveAll(source)) }()
	use(source)
}

// buildRelease returns the binary of a revision from git history.
func buildRelease(t *testing.T, release string) string {
	return filepath.Join(buildOnce(t, release, func(dir string) {
		withSource(t, release, func(source string) { buildBinary(t, source, dir) })
	}), "holdfast")
}

// buildCurrent returns the binary of the working tree.
func buildCurrent(t *testing.T) string {
	return filepath.Join(buildOnce(t, "current", func(dir string) { buildBinary(t, moduleRoot, dir) }), "holdfast")
}

func buildBinary(t *testing.T, source, dir string) {
	_, err := process.Build(t.Context(), source, dir)
	must(t, err)
}

func run(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// newCluster prepares stopped nodes of a binary and prints their logs if the test fails.
func newCluster(t *testing.T, bin string, nodes int, args ...string) *process.Cluster {
	t.Helper()
	return processtest.NewWithDefaults(t, process.Config{Bin: bin, Nodes: nodes, Args: append(args, "--disk-ballast", "0")})
}

func connect(t *testing.T, url string, options ...nats.Option) jetstream.JetStream {
	t.Helper()
	nc, err := nats.Connect(url, options...)
	must(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	must(t, err)
	return js
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
