package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// checkOneCopyOfEachStream checks that an archive has exactly the messages of its manifest, and no trace of a move.
func checkOneCopyOfEachStream(t *testing.T, file string) *archive.Manifest {
	t.Helper()
	q := queueTest{t: t}
	data, err := os.ReadFile(file)
	q.must(err)
	r, err := archive.NewReader(bytes.NewReader(data))
	q.must(err)
	q.must(r.ReadGroup(func(key, _ []byte) error {
		if bytes.HasPrefix(key, []byte(record.MovePrefix)) || bytes.HasPrefix(key, []byte(replication.PlacementPrefix)) {
			return fmt.Errorf("the archive has the row %s", key)
		}
		return nil
	}))
	seen, messages := make(map[string]bool), uint64(0)
	q.must(r.ReadAll(func(key, _ []byte) error {
		if seen[string(key)] || bytes.HasPrefix(key, []byte("W\x00\x00\x00\x00")) {
			return fmt.Errorf("the row %q is a marker, or is in two groups", key)
		}
		seen[string(key)] = true
		if storage.IsMessageRow(key) {
			messages++
		}
		return nil
	}))
	if messages != r.Manifest.Messages {
		t.Fatalf("%d messages, and the manifest says %d", messages, r.Manifest.Messages)
	}
	return &r.Manifest
}

func TestBackupsFinishWhileStreamsMoveAllTheTime(t *testing.T) {
	needsSoak(t)
	t.Parallel()
	c := newPlacedTest(t, testcluster.Options{}, "n1", "n2", "n3")
	c.must(c.Start(c.ctx))
	c.settle()
	client := c.client("n1")
	streams := c.addStreams(client)
	client.addJobs()
	load, stopLoad := client.startLoad()

	moving, stopMoving := context.WithCancel(c.ctx)
	var movers sync.WaitGroup
	var moves atomic.Int64
	defer movers.Wait()
	defer stopMoving()
	for i, name := range []string{"JOBS", "LOAD"} { // each between two groups of its own
		movers.Go(func() {
			for n := 0; moving.Err() == nil; n++ {
				to := fmt.Sprint(1 + 2*i + n%2)
				if code, _, _ := try(t, "cluster", "move", name, "--to", to, "--admin", c.admin("n2")); code == shell.ExitOK {
					moves.Add(1)
				}
			}
		})
	}
	var file string
	var acked int
	for n := 0; n < 5 || moves.Load() < 10; n++ {
		c.must(c.ctx.Err())
		file, acked = filepath.Join(t.TempDir(), "jobs.backup"), load.Acked()
		wantRun(t, shell.ExitOK, []string{"backup", file, "--admin", c.admin(c.Nodes[n%3].ID())})
		// Besides the four: JOBS with its dead letters, the bucket and LOAD.
		if m := checkOneCopyOfEachStream(t, file); m.Streams < 8 || m.Messages < uint64(acked) {
			t.Fatalf("%d streams with %d messages, and LOAD had %d", m.Streams, m.Messages, acked)
		}
	}
	stopMoving()
	movers.Wait()
	stopLoad()
	c.must(c.Stop(c.ctx))

	dir := t.TempDir()
	wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", filepath.Join(dir, "a"), "--node-id", "a"})
	restored := newPlacedTest(t, testcluster.Options{Dir: dir}, "a")
	restored.must(restored.Start(restored.ctx))
	client = restored.client("a")
	for _, name := range streams {
		restored.publish(client, name, 2)
	}
	client.checkJobs()
	client.checkLoad(load, acked)
}
