package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/storage/disk"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// tmpfsSize is a disk of which the default settings leave some hundred MiB to messages.
	tmpfsSize = 1 << 30
	// backlog is more than a segment of the log and a memtable hold, so that working it off needs new files.
	backlog = 90 << 20
	hogFile = "hog"
)

// smallDisks is three processes with the default settings, each on a tmpfs of its own.
type smallDisks struct {
	*process.Cluster
	*jobs
}

// onSmallDisks runs f, after which there must be room. Then every job that was acknowledged must come, the replicas must
// be equal, and every node well, without a restart.
func onSmallDisks(t *testing.T, f func(context.Context, *smallDisks)) {
	t.Helper()
	if os.Getenv("TMPFS") == "" {
		t.Skip("mounts file systems; make full-disks runs it in a mount namespace of its own")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := newClusterWith(ctx, t, nil)
	for _, n := range c.Nodes {
		dir := filepath.Join(c.Dir, n.ID)
		must(t, "making a mount point", os.Mkdir(dir, 0o700))
		must(t, "mounting", syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", tmpfsSize)))
		t.Cleanup(func() { must(t, "unmounting", errors.Join(n.Kill(), syscall.Unmount(dir, syscall.MNT_DETACH))) })
	}
	must(t, "starting", c.StartAll())
	must(t, "waiting for the cluster", c.WaitReady(ctx))
	d := &smallDisks{c, newJobs(ctx, t, c.URLs())}
	ballast := fmt.Sprintf("holdfast_disk_ballast_bytes %g", float64(disk.DefaultBallast))
	d.await(ctx, ballast, c.Nodes...)

	f(ctx, d)

	d.store(ctx, jobSize)
	d.workOff(ctx)
	d.await(ctx, ballast, c.Nodes...)
	must(t, "comparing the replicas", process.Until(ctx, func() error { return d.wellAndEqual(ctx) }))
}

// await waits until each of the nodes has a line in its metrics.
func (d *smallDisks) await(ctx context.Context, line string, nodes ...*process.Node) {
	d.t.Helper()
	for _, n := range nodes {
		must(d.t, "metrics of "+n.ID, process.Until(ctx, func() error {
			if !d.says(ctx, n, line) {
				return fmt.Errorf("no %q", line)
			}
			return nil
		}))
	}
}

func (d *smallDisks) says(ctx context.Context, n *process.Node, line string) bool {
	d.t.Helper()
	var metrics []byte
	must(d.t, "metrics of "+n.ID, process.Until(ctx, func() (err error) {
		if !n.Running() {
			d.t.Fatalf("%s has ended", n.ID)
		}
		metrics, err = n.Get(ctx, "/metrics")
		return err
	}))
	return bytes.Contains(metrics, []byte(line+"\n"))
}

func (d *smallDisks) wellAndEqual(ctx context.Context) error {
	var hashes []string
	for _, n := range d.Nodes {
		if _, err := n.Get(ctx, "/healthz"); err != nil {
			return err
		}
		hash, err := n.Get(ctx, "/hash")
		if err != nil {
			return err
		}
		hashes = append(hashes, string(hash))
	}
	hashes = slices.Compact(hashes)
	if len(hashes) > 1 {
		return fmt.Errorf("they differ: %v", hashes)
	}
	return nil
}

// fill takes the last byte of the disks of the nodes, as another program would, until free is called.
func (d *smallDisks) fill(nodes ...*process.Node) (free func()) {
	d.t.Helper()
	hog := func(n *process.Node) string { return filepath.Join(d.Dir, n.ID, hogFile) }
	zeros := make([]byte, tmpfsSize)
	for _, n := range nodes {
		if err := os.WriteFile(hog(n), zeros, 0o600); !errors.Is(err, syscall.ENOSPC) {
			d.t.Fatalf("filling the disk of %s: %v, want ENOSPC", n.ID, err)
		}
	}
	return func() {
		for _, n := range nodes {
			must(d.t, "making room", os.Remove(hog(n)))
		}
	}
}

func (d *smallDisks) roles(ctx context.Context) (leader, follower *process.Node) {
	d.t.Helper()
	leader, err := d.Leader(ctx, 1)
	must(d.t, "finding the leader", err)
	return leader, d.Nodes[(slices.Index(d.Nodes, leader)+1)%len(d.Nodes)]
}

const neverFull = "holdfast_disk_full_total 0"

// TestTmpfsFilledByLoad: publishes are refused before a write finds a disk full, and workers alone make room again.
func TestTmpfsFilledByLoad(t *testing.T) {
	onSmallDisks(t, func(ctx context.Context, d *smallDisks) {
		d.untilRefused(ctx)
		for _, n := range d.Nodes {
			if !d.says(ctx, n, neverFull) {
				t.Errorf("a write of %s found its disk full", n.ID)
			}
		}
		d.workOff(ctx)
	})
}

// TestTmpfsStaysFilled: what another program took stays taken, and the room of the jobs is all there is to get. Their
// acks come one by one, and nothing more is written that would make Pebble compact.
func TestTmpfsStaysFilled(t *testing.T) {
	onSmallDisks(t, func(ctx context.Context, d *smallDisks) {
		d.store(ctx, 250<<20) // enough to accept again only if tables give their room back, beside the log
		d.fill(d.Nodes...)
		d.untilRefused(ctx)
		d.workOff(ctx)
	})
}

// TestTmpfsOfTheLeader: it refuses publishes, and confirms acks without a free byte.
func TestTmpfsOfTheLeader(t *testing.T) {
	onSmallDisks(t, func(ctx context.Context, d *smallDisks) {
		d.store(ctx, backlog)
		leader, _ := d.roles(ctx)
		defer d.fill(leader)()
		d.untilRefused(ctx)
		d.workOff(ctx)
	})
}

// TestTmpfsOfAFollower: the others go on beyond all that it can store.
func TestTmpfsOfAFollower(t *testing.T) {
	onSmallDisks(t, func(ctx context.Context, d *smallDisks) {
		_, follower := d.roles(ctx)
		defer d.fill(follower)()
		d.store(ctx, 2*backlog)
		if d.says(ctx, follower, neverFull) {
			t.Error("no write of the follower found its disk full")
		}
		d.workOff(ctx)
	})
}

// TestTmpfsOfAll: nodes that are killed on full disks start there, and the queue can be worked off.
func TestTmpfsOfAll(t *testing.T) {
	onSmallDisks(t, func(ctx context.Context, d *smallDisks) {
		d.store(ctx, backlog)
		defer d.fill(d.Nodes...)()
		d.untilRefused(ctx)
		d.await(ctx, "holdfast_disk_refusing 1", d.Nodes...)
		must(t, "killing all", d.KillAll())
		must(t, "starting all", d.StartAll())
		must(t, "waiting for the cluster", d.WaitReady(ctx))
		d.workOff(ctx)
	})
}
