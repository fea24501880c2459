package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// untilRun repeats a command line until it has this exit code, and this text in its output.
func (c *placedTest) untilRun(code int, text string, args ...string) {
	c.t.Helper()
	poll.Until(c.t, func() error {
		if got, stdout, stderr := try(c.t, args...); got != code || !strings.Contains(stdout+stderr, text) {
			return fmt.Errorf("%v: exit code %d, want %d and %q:\n%s%s", args, got, code, text, stdout, stderr)
		}
		return nil
	})
}

// awaitQuarantine waits until a node has quarantined a replica of a group, whether it holds that group now or not.
func (c *placedTest) awaitQuarantine(id string, group uint32) {
	c.t.Helper()
	poll.Until(c.t, func() error {
		held, _ := filepath.Glob(filepath.Join(c.Dir, id, "groups", fmt.Sprint(group), "damaged-*"))
		gone, _ := filepath.Glob(filepath.Join(c.Dir, id, "damaged-*", fmt.Sprint("group-", group)))
		if len(held)+len(gone) == 0 {
			return fmt.Errorf("%s has not quarantined group %d", id, group)
		}
		return nil
	})
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(id string) bool { return slices.Contains(some, id) })
}

func TestOneGroupIsRecoveredAndAnotherDroppedWhileTheOthersServe(t *testing.T) {
	needsSoak(t)
	t.Parallel()
	ids := []string{"n1", "n2", "n3", "n4"}
	c := newPlacedTest(t, testcluster.Options{Failover: true}, ids...)
	c.must(c.Start(c.ctx))
	voters := c.settle()
	streams := c.addStreams(c.client("n1"))

	// Group 0 keeps its majority. Two stream groups lose theirs, and each has another survivor.
	dead := append(without(ids, voters[0]), voters[0][0])
	alive := without(ids, dead)
	var lost, serving []uint32
	for group := range streams {
		if len(without(voters[group], dead)) == 1 {
			lost = append(lost, group)
		} else {
			serving = append(serving, group)
		}
	}
	recovered, dropped := lost[0], lost[1]
	survivor, other := without(voters[recovered], dead)[0], without(voters[dropped], dead)[0]
	recoverArgs := []string{"cluster", "recover", "--admin", c.admin(other), "--group", fmt.Sprint(recovered), "--survivor"}
	dropArgs := []string{"cluster", "drop-group", fmt.Sprint(dropped), "--admin", c.admin(survivor)}
	c.untilRun(shell.ExitFailed, "it has a leader", append(recoverArgs, survivor)...)
	client := c.client(survivor)
	for _, id := range ids { // a backup makes the node catch up: a survivor that lags would lose a message
		wantRun(t, shell.ExitOK, []string{"backup", filepath.Join(t.TempDir(), "b"), "--admin", c.admin(id)})
	}
	c.Kill(dead[0], dead[1])

	c.untilRun(shell.ExitFailed, "give --survivor "+survivor, append(recoverArgs, other)...)
	c.untilRun(shell.ExitOK, survivor+"/", append(recoverArgs, survivor)...)
	for _, group := range append(serving, recovered) {
		c.publish(client, streams[group], 2)
	}

	c.untilRun(shell.ExitFailed, "node "+other+" has a healthy replica", append(dropArgs, "--confirm")...)
	c.Kill(other)
	c.must(os.RemoveAll(filepath.Join(c.Dir, other, "groups", fmt.Sprint(dropped))))
	wantRun(t, shell.ExitCorrupt, []string{"check", filepath.Join(c.Dir, other)}, "its directory is missing")
	c.Launch(other)
	c.untilRun(shell.ExitUsage, streams[dropped], dropArgs...)
	c.untilRun(shell.ExitOK, "was dropped", append(dropArgs, "--confirm")...)
	poll.Until(t, func() error {
		_, err := client.js.CreateStream(c.ctx, jetstream.StreamConfig{Name: streams[dropped]})
		return err
	})
	c.publish(client, streams[dropped], 1)

	// The lost nodes return. They are a majority of both groups as those were.
	c.Launch(dead[0], dead[1])
	client = c.client(dead[0])
	c.publish(client, streams[recovered], 3)
	c.publish(client, streams[dropped], 2)
	for _, id := range dead {
		c.awaitQuarantine(id, recovered)
		c.awaitQuarantine(id, dropped)
	}
	c.must(c.WaitReady(c.ctx))
	if groups := c.settle(); groups[dropped] != nil || len(groups) != 5 {
		t.Errorf("the groups afterwards: %v", groups)
	}

	// The numbers of the groups now have a gap.
	file, dir := filepath.Join(t.TempDir(), "jobs.backup"), t.TempDir()
	wantRun(t, shell.ExitOK, []string{"backup", file, "--admin", c.admin(alive[0])}, "4 streams with 9 messages")
	c.must(c.Stop(c.ctx))
	_, stdout, _ := try(t, "salvage", filepath.Join(c.Dir, dead[0]), t.TempDir())
	if want := fmt.Sprintf("group-%d-damaged-", dropped); !strings.Contains(stdout, want) {
		t.Errorf("salvage finds nothing of the dropped group:\n%s", stdout)
	}
	wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", filepath.Join(dir, "a"), "--node-id", "a"})
	restored := newPlacedTest(t, testcluster.Options{Dir: dir}, "a", "b", "c", "d")
	restored.Launch("a")
	restored.must(restored.Start(restored.ctx))
	client = restored.client("d")
	restored.publish(client, streams[recovered], 4)
	for _, group := range append(serving, dropped) {
		restored.publish(client, streams[group], 3)
	}
}

func TestTheMetadataGroupIsRecoveredWithoutEvictingNodes(t *testing.T) {
	needsSoak(t)
	t.Parallel()
	ids := []string{"n1", "n2", "n3", "n4"}
	c := newPlacedTest(t, testcluster.Options{Failover: true}, ids...)
	c.must(c.Start(c.ctx))
	voters := c.settle()
	streams := c.addStreams(c.client("n1"))
	for _, id := range ids { // each node catches up
		wantRun(t, shell.ExitOK, []string{"backup", filepath.Join(t.TempDir(), "b"), "--admin", c.admin(id)})
	}
	c.Kill(voters[0][0]) // first, or it might be sent the group that it lacks when another node stops
	c.must(c.Stop(c.ctx))

	dead := voters[0][1:]
	alive := without(ids, dead)
	recoverArgs := func(id string) []string {
		return []string{"cluster", "recover", filepath.Join(c.Dir, id), "--survivor", id}
	}
	wantRun(t, shell.ExitUsage, recoverArgs(voters[0][0]), "only some", "nothing was changed", "--group")
	wantRun(t, shell.ExitUsage, append(recoverArgs(voters[0][0]), "--group", "0,9"), "group 9")
	wantRun(t, shell.ExitOK, append(recoverArgs(voters[0][0]), "--group", "0"))
	for group := range streams {
		if left := without(voters[group], dead); len(left) == 1 {
			wantRun(t, shell.ExitOK, append(recoverArgs(left[0]), "--group", fmt.Sprint(group)))
		}
	}
	for _, id := range dead {
		c.must(os.RemoveAll(filepath.Join(c.Dir, id)))
	}
	c.Launch(alive[0], alive[1])
	c.awaitQuarantine(without(alive, voters[0])[0], 0)
	client := c.client(alive[0])
	for _, name := range streams {
		c.publish(client, name, 2)
	}
	c.must(c.Start(c.ctx))
	c.settle()
	for _, name := range streams {
		c.publish(client, name, 3)
	}
}
