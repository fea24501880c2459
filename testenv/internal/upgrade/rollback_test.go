package upgrade

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/internal/jobload"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// rollbackRate is in jobs per second. After each restart, the load runs for jobsPerStage jobs.
	rollbackRate = 60
	jobsPerStage = 4 * rollbackRate
	// libraryHistory has the records of the jobs that the Go library runs in package jobload.
	libraryHistory = "LIBLOAD_HISTORY"
)

// TestRollbackLosesNothing holds the feature level, upgrades one node at a time, and returns to the release in the same way.
// It then upgrades again, and releases the hold. The release's libraries run jobs, workflows and output throughout, so this
// finds what a new feature stores without checking its level.
func TestRollbackLosesNothing(t *testing.T) {
	release := previousRelease(t)
	old, current, tree := buildRelease(t, release), buildCurrent(t), buildLibraries(t, release)
	for name, nodes := range map[string]int{"three nodes": 3, "one node": 1} {
		t.Run(name, func(t *testing.T) {
			c := processtest.New(t, process.Config{Bin: old, Nodes: nodes, Args: []string{"--disk-ballast", "0"}})
			r := &rollback{rollout: rollout{t: t, c: c}, old: old, current: current}
			r.hold(levelOf(t, release))
			r.run(tree)
		})
	}
}

// A rollback is the upgrade of one cluster, and its return.
type rollback struct {
	rollout

	old, current string // binaries
	load         *jobload.Load
}

func (r *rollback) run(tree string) {
	t, first := r.t, r.c.Nodes[0]
	must(t, processtest.Boot(t.Context(), r.c))
	var err error
	r.load, err = jobload.Start(t.Context(), jobload.Config{
		URLs: strings.Split(r.c.URLs(), ","), Rate: rollbackRate, Seed: 1, Workflows: true,
		Library: tree + "/bin/load", Dir: t.TempDir(),
	})
	must(t, err)
	defer r.load.Close()
	r.libraries = startLibraries(t, tree, r.c.URLs())
	r.runStage()

	r.install(r.current)
	verifyReplicas(t, first)
	stored := writeSets(t, connect(t, first.Client), r.level, "held")
	records := countMessages(t, connect(t, first.Client), libraryHistory)
	backup := filepath.Join(t.TempDir(), "backup")
	runCommand(t, r.current, "backup", backup, "--admin", first.Admin)

	r.install(r.old)
	stored.check(t, connect(t, first.Client))

	r.install(r.current)
	for _, n := range r.c.Nodes {
		n.Env = nil
		restartWith(t, n, r.current)
		must(t, r.c.WaitReady(bounded(t)))
	}
	r.awaitLevel(replication.FeatureLevel)
	r.runStage()
	r.libraries.finish(t, connect(t, first.Client))
	r.checkLoad()
	verifyReplicas(t, first)
	restartWith(t, first, r.old)
	wantRejected(t, first, "its cluster is at feature level") // and not a failed disk
	r.c.Close()

	restored := newCluster(t, r.old, 1)
	dataDir := filepath.Join(restored.Dir, first.ID)
	runCommand(t, r.old, "restore", backup, "--keep-sequences", "--node-id", first.ID, "--data-dir", dataDir)
	must(t, processtest.Boot(t.Context(), restored))
	js := connect(t, restored.Nodes[0].Client)
	if got := countMessages(t, js, libraryHistory); got < records || records == 0 {
		t.Errorf("the restored history has %d records, and had %d before the backup", got, records)
	}
	stored.check(t, js)
}

// install restarts one node at a time with a binary, and lets it lead under the load.
func (r *rollback) install(binary string) {
	for _, n := range r.c.Nodes {
		restartWith(r.t, n, binary)
		must(r.t, r.c.WaitReady(bounded(r.t)))
		r.transferAll(n)
		r.runStage()
		if got := featureLevel(r.t, n); got != r.level {
			r.t.Fatalf("%s reports feature level %d, want %d", n.ID, got, r.level)
		}
	}
}

func (r *rollback) runStage() {
	want := r.load.Acked() + jobsPerStage
	poll.Within(r.t, patience, "the load", func() error {
		if got := r.load.Acked(); got < want {
			return fmt.Errorf("%d jobs are confirmed, want %d", got, want)
		}
		return nil
	})
	r.libraries.awaitProgress(r.t)
}

func (r *rollback) checkLoad() {
	ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Minute)
	defer cancel()
	result, err := r.load.Finish(ctx)
	must(r.t, err)
	r.t.Log(result)
	for _, kind := range result.Kinds() {
		r.t.Errorf("%s: %d, such as %q", kind, result.Findings[kind], result.Examples[kind])
	}
	if result.Released == 0 || result.Steps == 0 || result.Followed == 0 {
		r.t.Error("the load lacked workflows, steps or output")
	}
}

// wantRejected expects a starting node to exit with code 2, and with these texts in its last line.
func wantRejected(t *testing.T, n *process.Node, texts ...string) {
	t.Helper()
	code, err := n.Exited(bounded(t))
	must(t, err)
	last := n.Events(1)
	for _, text := range texts {
		if code != 2 || !strings.Contains(last, text) {
			t.Fatalf("%s has exited with code %d, want 2 and %q: %s", n.ID, code, text, last)
		}
	}
}

// stop expects a graceful shutdown.
func stop(t *testing.T, n *process.Node) {
	t.Helper()
	must(t, n.Stop())
	if code, err := n.Exited(bounded(t)); code != 0 || err != nil {
		t.Fatalf("stopping %s: exit code %d, %v", n.ID, code, err)
	}
}

func restartWith(t *testing.T, n *process.Node, binary string) {
	t.Helper()
	stop(t, n)
	n.SetBinary(binary)
	must(t, n.Start())
}

// verifyReplicas compares all replicas. It waits for those that are being copied, but fails at the first difference.
func verifyReplicas(t *testing.T, n *process.Node) {
	t.Helper()
	ctx := bounded(t)
	must(t, process.Until(ctx, func() error {
		var verified harness.Verified
		err := verified.Verify(ctx, n.Admin)
		if len(verified.Differences) > 0 {
			t.Fatalf("replicas differ: %s", verified.Differences)
		}
		if verified.Unverified > 0 || verified.Equal == 0 {
			return errors.Join(err, errors.New(verified.String()))
		}
		return err
	}))
}

func countMessages(t *testing.T, js jetstream.JetStream, stream string) (count uint64) {
	t.Helper()
	poll.For(t, "the state of "+stream, func(ctx context.Context) error {
		s, err := js.Stream(ctx, stream)
		if err == nil {
			count = s.CachedInfo().State.Msgs
		}
		return err
	})
	return count
}
