package main

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func restorePart(t *testing.T, file, dir, id, part string) {
	t.Helper()
	wantRun(t, shell.ExitOK, []string{"restore", file, "--part", part, "--data-dir", filepath.Join(dir, id), "--node-id", id},
		"Restored part "+part)
}

// awaitReason waits until a node gives a reason why it is not ready.
func (c *placedTest) awaitReason(id, text string) {
	c.t.Helper()
	running := c.Running(id)
	poll.Until(c.t, func() error {
		if why := strings.Join(running.Readiness(), "; "); !strings.Contains(why, text) {
			return fmt.Errorf("%s: %q lacks %q", id, why, text)
		}
		return nil
	})
}

func TestBackupThroughANodeThatLacksGroupsRestoresWholeAndInParts(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "jobs.backup")
	source := newPlacedTest(t, testcluster.Options{}, "n1", "n2", "n3", "n4")
	source.must(source.Start(source.ctx))
	source.settle()
	client := source.client("n1")
	streams := source.addStreams(client)
	client.addJobs()
	load, stopLoad := client.startLoad()
	acked := load.Acked()
	wantRun(t, shell.ExitOK, []string{"backup", file, "--admin", source.admin("n4")})
	stopLoad()
	poll.Until(t, func() error {
		if left, err := filepath.Glob(filepath.Join(source.Dir, "*", "groups", "*", "state", "out-*")); len(left) > 0 || err != nil {
			return errors.Join(fmt.Errorf("checkpoints are left: %v", left), err)
		}
		return nil
	})
	source.must(source.Stop(source.ctx))
	wantRun(t, shell.ExitOK, []string{"check", filepath.Join(source.Dir, "n4")})
	wantRun(t, shell.ExitOK, []string{"dump", filepath.Join(source.Dir, "n4")})
	wantRun(t, shell.ExitOK, []string{"salvage", filepath.Join(source.Dir, "n4"), t.TempDir()}, "1 messages")

	check := func(c *placedTest) {
		client := c.client("a")
		for _, name := range streams {
			c.publish(client, name, 2)
		}
		client.checkJobs()
		client.checkLoad(load, acked)
	}
	t.Run("on one node without --copies", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", filepath.Join(dir, "a"), "--node-id", "a"},
			"--groups 4 --copies 3")
		c := newPlacedTest(t, testcluster.Options{Dir: dir, Configure: func(c *node.Config) { c.Copies = 0 }}, "a")
		c.must(c.Start(c.ctx))
		check(c)
	})
	t.Run("in parts", func(t *testing.T) {
		t.Parallel()
		dir, ids := t.TempDir(), []string{"a", "b", "c"}
		for i, id := range ids {
			restorePart(t, file, dir, id, fmt.Sprintf("%d/3", 3-i))
		}
		c := newPlacedTest(t, testcluster.Options{Dir: dir}, ids...)
		c.Launch("a")
		c.awaitReason("a", "waits for the node with part 1/3")
		c.Launch("c")
		c.awaitReason("a", "lacks part 2/3 of")
		c.must(c.Start(c.ctx))
		for _, id := range ids {
			var held []replication.Status
			if c.must(c.Admin(id, http.MethodGet, "/raft", &held)); len(held) != 5 {
				t.Errorf("the cluster has opened, and %s holds %d groups", id, len(held))
			}
		}
		check(c)
	})
}

func TestRestoreRejectsAWrongPart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files := []string{filepath.Join(dir, "first"), filepath.Join(dir, "second")}
	source := backupCluster(t, testcluster.Options{}, "n1")
	queueTest{t: t}.must(source.Start(t.Context()))
	for _, file := range files {
		wantRun(t, shell.ExitOK, []string{"backup", file, "--admin", source.Nodes[0].Config().AdminListen})
	}
	queueTest{t: t}.must(source.Stop(t.Context()))
	for _, part := range []string{"3", "0/0", "0/3", "4/3", "1/65", "a/b", "-1/3"} {
		wantRun(t, shell.ExitUsage, []string{"restore", files[0], "--part=" + part, "--data-dir", t.TempDir()}, "--part", "K/N")
	}
	restorePart(t, files[0], dir, "a", "1/3")
	restorePart(t, files[0], dir, "b", "2/3")
	restorePart(t, files[0], dir, "repeated", "2/3")
	restorePart(t, files[1], dir, "foreign", "3/3")
	restorePart(t, files[0], dir, "miscounted", "3/4")
	c := newPlacedTest(t, testcluster.Options{Dir: dir, Configure: func(c *node.Config) {
		c.Groups, c.Membership.Stable = 2, 0 // the wrong nodes get no vote before they exit
	}}, "a", "b", "repeated", "foreign", "miscounted")
	c.Launch("a", "b")
	c.awaitReason("a", "lacks part 3/3 of")
	wrong := map[string]string{"repeated": "node b has already brought", "foreign": "another backup", "miscounted": "in 3 parts"}
	for id := range wrong {
		c.Launch(id)
	}
	for id, text := range wrong {
		running := c.Running(id)
		select {
		case err := <-running.Failed():
			if _, usage := errors.AsType[*config.Error](err); !usage || !strings.Contains(err.Error(), text) {
				t.Errorf("%s: %v, want %q", id, err, text)
			}
		case <-c.ctx.Done():
			t.Fatalf("%s keeps running: %v", id, running.Readiness())
		}
	}
	c.awaitReason("a", "lacks part 3/3 of")
}
