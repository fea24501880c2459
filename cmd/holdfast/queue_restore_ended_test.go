package main

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// startTrailTest is startRestoreTest with a function that waits for the fields of an action's line in the trail.
func startTrailTest(t *testing.T) (r restoreTest, lineOf func(action string) map[string]any) {
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	core, logs := observer.New(zap.InfoLevel)
	c := testcluster.Start(t, 1, testcluster.Options{Configure: func(c *node.Config) { c.Logger = zap.New(core) }})
	r = restoreTest{queueTest: queueTest{t, c.Nodes[0].URL()}, admin: c.Running("n1").AdminURL()}
	r.shop = shopClient{newBackupClient(t.Context(), t, r.url)}
	return r, func(action string) map[string]any {
		var lines []observer.LoggedEntry
		poll.For(t, "the line of "+action, func() bool {
			lines = logs.FilterMessage("destructive action").FilterField(zap.String("action", action)).All()
			return len(lines) > 0
		})
		return lines[0].ContextMap()
	}
}

func TestQueueRestoreRepeatsTheJobsOfItsOwnClusterOnlyWhenAsked(t *testing.T) {
	t.Parallel()
	r, lineOf := startTrailTest(t)
	restore := func(into restoreTest, code int, file string, texts ...string) {
		t.Helper()
		wantRun(t, code, []string{"queue", "restore", "SHOP", file, "--replace-empty", "--admin", into.admin}, texts...)
	}
	rejection := []string{"nothing was restored", "holdfast queue undo SHOP", "--no-skip-ended"}
	r.shop.call("DECLARE", "", `"created":true`)
	withoutJobs := r.backUp()
	r.enqueue("pay", `"seq":1`)
	file := r.backUp()
	r.end("pay", "+ACK")

	restore(r, shell.ExitFailed, file, rejection...)
	r.wantID("pay", `"state":"done"`)
	r.restore(shell.ExitOK, file+" --replace-empty", "even if it has ended since")
	r.wantID("pay", `"state":"ready"`)
	if line := lineOf("restore"); line["stream"] != "SHOP" || line["replaced"] != true || line["restore_at"] == nil {
		t.Errorf("the trail has %v", line)
	}
	r.shop.call("FINISH", `{"id":"pay"}`, `"state":"done"`)
	restore(r, shell.ExitOK, withoutJobs)
	restore(startRestoreTest(t, ""), shell.ExitOK, file)

	dir := t.TempDir()
	wantRun(t, shell.ExitOK, []string{"restore", withoutJobs, "--data-dir", filepath.Join(dir, "a"), "--node-id", "a"})
	descendant := backupCluster(t, testcluster.Options{Dir: dir, Configure: func(c *node.Config) { c.Groups = 1 }}, "a")
	r.must(descendant.Start(t.Context()))
	restore(restoreTest{admin: descendant.Nodes[0].Config().AdminListen}, shell.ExitFailed, file, rejection...)
}

func TestQueueRestoreCountsPassedDeadlinesAndNeedsNoNodeForADryRun(t *testing.T) {
	t.Parallel()
	c := backupCluster(t, testcluster.Options{}, "n1")
	queueTest{t: t}.must(c.Start(t.Context()))
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	r := restoreTest{queueTest: queueTest{t, c.Nodes[0].URL()}, admin: c.Running("n1").AdminURL()}
	r.shop = shopClient{newBackupClient(t.Context(), t, r.url)}
	r.shop.call("DECLARE", "", `"created":true`)
	var file string
	poll.For(t, "a backup before a deadline", func() bool {
		r.want(shell.ExitOK, "purge SHOP --force")
		deadline := time.Now().Add(time.Second)
		for _, wait := range []string{
			fmt.Sprint(`"signals":["go"],"until":`, deadline.UnixMilli()), `"signals":["go"],"timeout":3600000`, `"timeout":1000`,
		} {
			r.shop.send("shop.flow", "", `"seq":`)
			value(r.shop.js.Conn().RequestWithContext(t.Context(), r.shop.take("workers", "flow", ""),
				[]byte(`+AWAIT {"suspend":true,"waits":[{"name":"w",`+wait+`}]}`)))(t)
		}
		file = r.backUp()
		return time.Now().Before(deadline)
	})
	r.must(c.Stop(t.Context()))
	poll.For(t, "the deadline", func() bool {
		output := wantRun(t, shell.ExitOK, []string{"queue", "restore", "SHOP", file, "--dry-run", "--admin", r.admin},
			"Warning: cannot find what was erased")
		return strings.Contains(output, "Past a deadline     1 ")
	})
	r.restore(shell.ExitFailed, file, "nothing was restored")
}
