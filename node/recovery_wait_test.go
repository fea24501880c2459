package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/seglog"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// unseal removes the seal from a stopped node's log, as if the node had crashed.
func unseal(t *testing.T, dir string) {
	t.Helper()
	report, err := seglog.Check(storage.DefaultFS(), dir)
	if err != nil {
		t.Fatal(err)
	}
	last := report.Segments[len(report.Segments)-1]
	f, err := os.OpenFile(last.File, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(make([]byte, 8), last.End)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestHealthShowsTheRecoveryWaitAndAnElectionAfterIt(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	waits := map[string]time.Duration{"n1": time.Hour, "n2": time.Millisecond}
	c := testcluster.Start(t, 3, testcluster.Options{Dir: dir, Failover: true, Configure: func(c *node.Config) {
		c.RecoveryWait = waits[c.NodeID]
	}})
	if err := c.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	unseal(t, filepath.Join(dir, "n1", "groups", "0", "log"))
	unseal(t, filepath.Join(dir, "n2", "groups", "1", "log"))
	for _, n := range c.Nodes[:2] {
		c.Launch(n.ID())
	}
	for i, want := range []struct{ group, text string }{
		{"group 0: ", "waiting to hear from n3, for at most 59m"},
		{"group 1: ", "without n3, after --recovery-wait ran out"},
	} {
		n := c.Running(c.Nodes[i].ID())
		poll.For(t, "the note "+want.text, func() bool {
			return slices.ContainsFunc(n.Health().Notes, func(note string) bool {
				return strings.HasPrefix(note, want.group) && strings.Contains(note, want.text)
			})
		})
	}
}
