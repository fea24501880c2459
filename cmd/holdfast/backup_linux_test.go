package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	testprocess "github.com/holdfast-mq/holdfast/testenv/process"
)

// peakMemory returns the most memory that a running process has had resident, or "" if it has ended.
func peakMemory(pid int) string {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	peak, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(peak)
}

// runMeasured runs the binary, and logs its output, its time and its peak memory. It samples the latter, because the
// resource usage of a child includes the memory of the process that started it.
func runMeasured(ctx context.Context, t *testing.T, bin string, args ...string) {
	t.Helper()
	var out strings.Builder
	cmd, began := exec.CommandContext(ctx, bin, args...), time.Now()
	cmd.Stdout, cmd.Stderr = &out, &out
	queueTest{t: t}.must(cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for peak := ""; ; {
		select {
		case <-tick.C:
			if now := peakMemory(cmd.Process.Pid); now != "" {
				peak = now
			}
		case err := <-done:
			t.Logf("%s: %v, peak RSS %s\n%s", args[0], time.Since(began).Round(time.Millisecond), peak, &out)
			queueTest{t: t}.must(err)
			return
		}
	}
}

func TestBackupOfAGigabyteSurvivesTheCluster(t *testing.T) {
	if os.Getenv("SOAK") != "1" {
		t.Skip("set SOAK=1: it writes a gigabyte to six nodes")
	}
	const messages, size = 1 << 17, 8 << 10
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	q, file := queueTest{t: t}, filepath.Join(t.TempDir(), "jobs.backup")
	bin, err := testprocess.Build(ctx, "../..", t.TempDir())
	q.must(err)
	newCluster := func() *testprocess.Cluster {
		c, err := testprocess.New(testprocess.Config{Bin: bin, Dir: t.TempDir(), Nodes: 3})
		q.must(err)
		t.Cleanup(c.Close)
		return c
	}

	source := newCluster()
	q.must(errors.Join(source.StartAll(), source.WaitReady(ctx)))
	client := newBackupClient(ctx, t, "nats://"+source.Nodes[0].Client)
	client.addJobs()
	_, err = client.js.CreateStream(ctx, jetstream.StreamConfig{Name: "BULK"})
	q.must(err)
	window := make([]jetstream.PubAckFuture, 256)
	for next := uint64(1); next <= messages; {
		for i := range window {
			window[i], err = client.js.PublishAsync("BULK", numbered(next, size))
			q.must(err)
			next++
		}
		for _, ack := range window {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				t.Fatal(err)
			case <-ctx.Done():
				t.Fatal(ctx.Err())
			}
		}
	}
	load, stopLoad := client.startLoad()
	leader, err := source.Leader(ctx, 1)
	q.must(err)
	follower := source.Nodes[0]
	if follower == leader {
		follower = source.Nodes[1]
	}
	before, acked := peakMemory(follower.PID()), load.Acked()
	runMeasured(ctx, t, bin, "backup", file, "--admin", follower.Admin)
	t.Logf("meanwhile: %d publishes; the node's peak RSS went from %s to %s", load.Acked()-acked, before, peakMemory(follower.PID()))
	stopLoad()
	if now, err := source.Leader(ctx, 1); err != nil || now != leader {
		t.Logf("the leader changed during the backup (%v):\n%s", err, leader.Events(30))
	}
	q.must(errors.Join(source.KillAll(), os.RemoveAll(source.Dir)))

	target := newCluster()
	first := target.Nodes[0]
	runMeasured(ctx, t, bin, "restore", file, "--node-id", first.ID, "--data-dir", filepath.Join(target.Dir, first.ID))
	began := time.Now()
	q.must(errors.Join(target.StartAll(), target.WaitReady(ctx)))
	t.Logf("three nodes were ready after %v", time.Since(began).Round(time.Millisecond))
	q.must(first.Stop()) // the others must have the data and the votes
	client = newBackupClient(ctx, t, "nats://"+target.Nodes[1].Client)
	client.checkJobs()
	client.checkLoad(load, acked)
	client.checkNumbered("BULK", messages, size)
}
