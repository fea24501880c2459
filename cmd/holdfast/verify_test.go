package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

type verifyTest struct {
	*testcluster.Cluster
	t *testing.T
}

func (c verifyTest) command(id string, args ...string) []string {
	return append(args, "--admin", c.Running(id).AdminURL())
}

func (c verifyTest) get(id, path string) string {
	c.t.Helper()
	client := operate.Flags{}
	resp := value(client.Send(c.t.Context(), http.MethodGet, c.Running(id).AdminURL(), path))(c.t) //nolint:bodyclose // value hides the close from the linter
	defer resp.Body.Close()
	return string(value(io.ReadAll(resp.Body))(c.t))
}

// restart stops a node gracefully, calls change, and waits until the node serves again.
func (c verifyTest) restart(id string, change func(*node.Config)) {
	c.t.Helper()
	queueTest{t: c.t}.must(c.Get(id).Stop(c.t.Context()))
	cfg := c.Get(id).Config()
	change(&cfg)
	c.Add(&cfg)
	c.Launch(id)
	c.Ready("n1", "n2", "n3")
}

// awaitVerify repeats the command until it has an exit code and a text.
func (c verifyTest) awaitVerify(code int, text string) {
	c.t.Helper()
	poll.Until(c.t, func() error {
		got, stdout, stderr := try(c.t, c.command("n1", "cluster", "verify")...)
		if got != code || !strings.Contains(stdout, text) {
			return fmt.Errorf("exit code %d, want %d and %q:\n%s%s", got, code, text, stdout, stderr)
		}
		return nil
	})
}

// changeOneRow changes one byte of the first flushed message of group 1. Its checksums on disk stay valid.
func changeOneRow(t *testing.T, dataDir string) {
	t.Helper()
	ignore := func(error) {}
	store := value(storage.Open(storage.Config{
		FS: storage.DefaultFS(), Dir: filepath.Join(dataDir, "groups", "1", "state"), Damaged: ignore, Fatal: ignore,
	}))(t)
	var key, row []byte
	queueTest{t: t}.must(store.ExportRows(func(k, v []byte) error {
		if key == nil && storage.IsMessageRow(k) {
			key, row = bytes.Clone(k), bytes.Clone(v)
		}
		return nil
	}))
	row[len(row)-1]++
	err := store.ImportRows(t.Context(), func(put func(key, value []byte) error) error { return put(key, row) })
	queueTest{t: t}.must(errors.Join(err, store.Close()))
}

func TestVerifyNamesTheReplicaWithOneWrongRowUnderLoad(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	c := verifyTest{testcluster.Start(t, 3, testcluster.Options{Gossip: true, Configure: func(cfg *node.Config) {
		cfg.Membership.Stable = 100 * time.Millisecond
	}}), t}
	js := testcluster.Connect(t, c.Get("n1").URL())
	testcluster.Retry(t, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "LOAD"})
		return err
	})
	testcluster.Publish(t, js, "LOAD", "first")
	load := testcluster.StartLoad(t, js, "LOAD")
	backUp := func(id string) (file, stderr string) {
		file = filepath.Join(t.TempDir(), "backup")
		code, _, stderr := try(t, c.command(id, "backup", file)...)
		if code != shell.ExitOK {
			t.Fatalf("backup from %s: %s", id, stderr)
		}
		return file, stderr
	}
	wantRun(t, shell.ExitOK, c.command("n2", "cluster", "verify"), "Verifying group 1: n1 ", "All replicas are equal.")

	backUp("n3") // this flushes the first message, so that no replay repairs it
	c.restart("n3", func(cfg *node.Config) { changeOneRow(t, cfg.DataDir) })
	const warning = "the replica of group 1 on n3 differs from the majority; to replace it"
	acked := load.Acked()
	wantRun(t, shell.ExitCorrupt, c.command("n3", "cluster", "verify"), "these replicas differ: group 1 on n3\n", warning)
	poll.For(t, "the load and the other nodes", func() error {
		if load.Acked() == acked || !strings.Contains(c.get("n1", "/metrics"), `holdfast_replicas_differing{group="1"} 1`) {
			return errors.New("no publish was confirmed, or n1 has no metric of the difference")
		}
		return nil
	})
	wantRun(t, shell.ExitOK, c.command("n1", "cluster", "status"), warning)
	if console := c.get("n1", "/console/api/cluster"); !strings.Contains(console, warning) || !c.Running("n3").Health().OK {
		t.Errorf("the console must warn, and the node must stay healthy: %s", console)
	}
	const backupWarning = "Warning: the backup has group 1 from n3, whose replica differs"
	wrong, warned := backUp("n3")
	if _, quiet := backUp("n1"); !strings.Contains(warned, backupWarning) || strings.Contains(quiet, "Warning") {
		t.Errorf("only the backup from n3 must warn:\n%s\n%s", warned, quiet)
	}
	wantRun(t, shell.ExitOK, []string{"restore", wrong, "--verify-only"}, backupWarning)

	c.restart("n3", func(cfg *node.Config) { // the remedy
		queueTest{t: t}.must(os.Rename(filepath.Join(cfg.DataDir, "groups", "1"), filepath.Join(t.TempDir(), "wrong")))
	})
	c.awaitVerify(shell.ExitOK, "All replicas are equal.")
	if status := wantRun(t, shell.ExitOK, c.command("n1", "cluster", "status")); strings.Contains(status, "differs") {
		t.Errorf("after the remedy:\n%s", status)
	}

	load.Stop()
	c.restart("n3", func(cfg *node.Config) { cfg.DiskMinFree = 1 << 60 })
	c.awaitVerify(shell.ExitFailed, "unverified: its disk space is low")
	queueTest{t: t}.must(c.Get("n3").Stop(t.Context()))
	wantRun(t, shell.ExitFailed, c.command("n1", "cluster", "verify", "--group=1"), "unverified: it does not reply")
}

func TestAClusterVerifiesItselfPeriodically(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	c := verifyTest{testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.VerifyInterval = time.Second
	}}), t}
	const metric = `holdfast_verify_last_complete_timestamp_seconds{group="1"} `
	seen := map[string]bool{"0": true}
	poll.For(t, "two verifications", func() error {
		seen[lineValue(t, c.get("n2", "/metrics"), metric)] = true
		if len(seen) < 3 {
			return fmt.Errorf("the times are %v", seen)
		}
		return nil
	})
}

func TestVerifyOnOneNodeAndWithBadInput(t *testing.T) {
	t.Parallel()
	c := verifyTest{testcluster.Start(t, 1, testcluster.Options{}), t}
	wantRun(t, shell.ExitOK, c.command("n1", "cluster", "verify"), "Every row is readable.")
	wantRun(t, shell.ExitOK, c.command("n1", "cluster", "verify", "--json", "--group=0", "--rate=1MiB"), `"result": "single"`)
	wantRun(t, shell.ExitFailed, c.command("n1", "cluster", "verify", "--group=2"), "give 0 to 1")
	wantRun(t, shell.ExitFailed, c.command("n1", "cluster", "verify", "--rate=1048575"), "give at least 1048576")
	if got := value(parsed(t))(t).VerifyInterval; got != 24*time.Hour {
		t.Errorf("the default interval is %v", got)
	}
	if got := value(parsed(t, "--verify-interval=0"))(t).VerifyInterval; got != 0 {
		t.Errorf("an interval of 0 became %v", got)
	}
}
