package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestAHeldFeatureLevelIsExplainedAndItsRiseIsFlushed(t *testing.T) {
	t.Parallel()
	const held = "--max-feature-level holds it on n1 "
	c := testcluster.Start(t, 1, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Feature = replication.BaseLevel }})
	status := func() []string { return []string{"cluster", "status", "--admin", c.Running("n1").AdminURL()} }
	queue := func(args ...string) []string { return append(args, "--server", c.Get("n1").URL()) }
	wantRun(t, shell.ExitOK, status(), "the feature level stays at 16: "+held)
	wantRun(t, shell.ExitOK, queue("queue", "add", "JOBS"))
	wantRun(t, shell.ExitOK, queue("job", "add", "JOBS", "mail", "hello"))
	wantRun(t, shell.ExitFailed, queue("queue", "purge", "JOBS"), "This is permanent, because the cluster is below feature level 17")

	cfg := c.Get("n1").Config()
	cfg.Feature = replication.FeatureLevel + 1 // left over from a later release, and no limit for this one
	c.Add(&cfg)
	c.Launch("n1")
	c.Ready("n1")
	if out := wantRun(t, shell.ExitOK, status()); strings.Contains(out, "feature level") {
		t.Errorf("the status still reports a hold:\n%s", out)
	}
	identity, _, err := replication.ReadIdentity(storage.DefaultFS(), cfg.DataDir)
	queueTest{t: t}.must(err)
	poll.For(t, "the level on disk", func() error {
		if got := replication.ReadCluster(storage.DefaultFS(), cfg.DataDir, identity.Cluster).Feature; got != replication.FeatureLevel {
			return fmt.Errorf("it is %d", got)
		}
		return nil
	})

	c.Kill("n1")
	serve := []string{"serve", "--check-config", "--node-id", "n1", "--data-dir", cfg.DataDir}
	wantRun(t, shell.ExitUsage, append(serve, "--max-feature-level=16"), "--max-feature-level", "is already at feature level")
	wantRun(t, shell.ExitUsage, append(serve, "--max-feature-level=15"), "only to the previous release", "give 16")
}
