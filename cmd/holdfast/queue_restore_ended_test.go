package main

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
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

func TestQueueRestoreSkipsTheJobsThatHaveEndedSince(t *testing.T) {
	t.Parallel()
	r, lineOf := startTrailTest(t)
	shop := r.shop
	shop.call("DECLARE", `{"failure_tasks":{"trip":{"task":"refund"}}}`, `"created":true`)
	shop.send("shop.order", "", `"seq":1`)
	parent := shop.take("workers", "order", "")
	shop.send("shop.pay", "", `"seq":2`, jsapi.HdrJobParent, parent, jsapi.HdrJobBatch, "pay", jsapi.HdrJobPosition, "0")
	shop.send(parent, "+WAIT pay", "")
	child := shop.take("workers", "pay", "") // it is running in the backup
	for _, task := range []string{"mail", "trip", "bad"} {
		shop.send("shop."+task, "", `"seq":`, jsapi.HdrJobDelay, "1h")
	}
	shop.send("shop.purged", "", `"seq":6`, jsapi.HdrJobDelay, "1h")
	file := r.backUp()

	shop.call("FINISH", `{"seq":3}`, `"state":"done"`)
	shop.call("CANCEL", `{"seq":4}`, `"state":"cancelled"`)
	shop.send(shop.take("workers", "refund", ""), "+ACK", "")
	shop.call("RUN", `{"seq":5}`, `"state":"ready"`)
	shop.send(shop.take("workers", "bad", ""), "+TERM", "")
	shop.call("INFO", `{"seq":5,"wait":"10s"}`, `"state":"dead"`)
	shop.send(child, "+ACK paid", "")
	poll.For(t, "the dead letter", func() bool { return shop.stream("SHOP_DEAD").CachedInfo().State.Msgs == 1 })
	r.want(shell.ExitOK, "purge SHOP --filter shop.* --force", "2 jobs")
	r.want(shell.ExitOK, "purge SHOP --dead --force")

	listed := []string{"Done since          2 (2-3)", "Dead since          1 (5)", "Failure task ran    1 (4)"}
	r.restore(shell.ExitOK, file+" --dry-run", append(listed, "do not run again")...)
	r.restore(shell.ExitOK, file+" --replace-empty", append(listed, "do not run again")...)
	if line := lineOf("restore"); line["stream"] != "SHOP" || line["replaced"] != true || line["restore_at"] == nil {
		t.Errorf("the trail has %v", line)
	}
	shop.call("INFO", `{"seq":5,"wait":"10s"}`, `"reason":"term","dead_seq":`) // the letter that was purged by mistake
	r.wantCounts(2, 1)                                                         // the two purged jobs, and no failure job
	shop.call("INFO", `{"seq":2}`, `"state":"done"`)
	shop.call("RESULTS", `{"batch":"pay"}`, `"state":"done","result":"cGFpZA=="`)
	shop.call("INFO", `{"seq":6}`, `"state":"delayed"`)

	// A new queue of the name has other jobs at the same sequences.
	r.want(shell.ExitOK, "rm SHOP --force")
	shop.call("DECLARE", "", `"created":true`)
	shop.send("shop.order", "", `"seq":1`)
	shop.call("FINISH", `{"seq":1}`, `"state":"done"`)
	r.restore(shell.ExitOK, file+" --dry-run --json", `"ended": {}`)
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
			"Warning: cannot find the jobs that have ended")
		return strings.Contains(output, "Past a deadline     1 ")
	})
	r.restore(shell.ExitFailed, file, "nothing was restored")
}

// The guide's recipe for a queue that is never empty, after a purge of one task.
func TestPurgedJobsComeBackOnATemporaryNodeFromTheTrailsMoment(t *testing.T) {
	t.Parallel()
	r, lineOf := startTrailTest(t)
	place := t.TempDir()
	archiver := startArchiver(t, place, r.admin)
	archiver.await("up to date")
	r.shop.call("DECLARE", "", `"created":true`)
	r.shop.call("SCHEDULE", `{"name":"digest","pattern":"0 8 29 2 *","subject":"shop.digest"}`, `"changed":true`)
	for _, task := range []string{"done", "stays", "purged", "purged"} {
		r.shop.send("shop."+task, "", `"seq":`)
	}
	r.want(shell.ExitOK, "purge SHOP --filter shop.purged --force", "2 jobs")
	r.shop.send(r.shop.take("workers", "done", ""), "+ACK", "")
	r.shop.send("shop.later", "", `"seq":`)
	archiver.stop()

	file := wantExport(t, shell.ExitOK, place, fmt.Sprint("--at ", lineOf("purge")["restore_at"]))
	temporary := startRestoreTest(t, "")
	r.restore(shell.ExitOK, file+" --into "+value(url.Parse(temporary.admin))(t).Port(),
		"Done since          1 (2)", "Still in the queue  2 (1, 3)")
	temporary.want(shell.ExitOK, "resume SHOP")
	for range 2 {
		temporary.shop.send(temporary.shop.take("workers", "purged", ""), "+ACK", "")
	}
	left, live := temporary.shop.stream("SHOP").CachedInfo().State, r.shop.stream("SHOP").CachedInfo().State
	if left.Msgs != 0 || live.Msgs != 3 {
		t.Errorf("the temporary node has %+v, and the cluster %+v", left, live)
	}
}
