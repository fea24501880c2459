package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// tightDisk leaves 240 MiB beside the default reserve and ballast.
	tightDisk = 560 << 20
	smallJob  = 4000
	// chunk is how many jobs are published at once. A queue that is being worked on holds at most two chunks.
	chunk = 1000
)

// historyRig is a cluster with the default settings on tmpfs disks, and the client of its queues.
type historyRig struct {
	*process.Cluster

	t         *testing.T
	bin       string
	js        jetstream.JetStream
	stored    []int           // the IDs of the jobs, in the order in which they were stored
	confirmed map[string]bool // by queue and ID
	rejected  int             // publishes, for lack of space
	lastErr   error           // of a publish
}

// newHistoryRig starts one node on each disk.
func newHistoryRig(t *testing.T, flags []string, disks ...int) (context.Context, *historyRig) {
	t.Helper()
	if os.Getenv("TMPFS") == "" {
		t.Skip("mounts file systems; make full-disks runs it in a mount namespace of its own")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	t.Cleanup(cancel)
	r := &historyRig{t: t, bin: binaryWith(ctx, t), confirmed: make(map[string]bool)}
	r.Cluster = processtest.NewWithDefaults(t, process.Config{Bin: r.bin, Nodes: len(disks), Args: flags})
	for i, n := range r.Nodes {
		dir := filepath.Join(r.Dir, n.ID)
		must(t, "making a mount point", os.Mkdir(dir, 0o700))
		must(t, "mounting", syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", disks[i])))
		t.Cleanup(func() { must(t, "unmounting", errors.Join(n.Kill(), syscall.Unmount(dir, syscall.MNT_DETACH))) })
	}
	must(t, "starting", r.StartAll())
	must(t, "waiting for the cluster", r.WaitReady(ctx))
	nc, err := nats.Connect(r.URLs(), nats.MaxReconnects(-1))
	must(t, "connecting", err)
	t.Cleanup(nc.Close)
	r.js, err = jetstream.New(nc, jetstream.WithPublishAsyncTimeout(10*time.Second))
	must(t, "using JetStream", err)
	return ctx, r
}

// queue runs "holdfast queue" and returns its output.
func (r *historyRig) queue(ctx context.Context, args ...string) string {
	r.t.Helper()
	args = append(append([]string{"queue"}, args...), "--server", r.URLs())
	out, err := exec.CommandContext(ctx, r.bin, args...).CombinedOutput()
	must(r.t, string(out), err)
	return string(out)
}

// metric returns the sum of a metric over some nodes.
func (r *historyRig) metric(ctx context.Context, name string, nodes ...*process.Node) (sum float64) {
	r.t.Helper()
	for _, n := range nodes {
		all, err := n.Get(ctx, "/metrics")
		must(r.t, "metrics of "+n.ID, err)
		_, rest, _ := strings.Cut(string(all), "\nholdfast_"+name+" ")
		text, _, _ := strings.Cut(rest, "\n")
		value, err := strconv.ParseFloat(text, 64)
		must(r.t, name, err)
		sum += value
	}
	return sum
}

// try publishes the jobs with these IDs once, and returns those that failed.
func (r *historyRig) try(queue string, ids []int) (failed []int) {
	r.t.Helper()
	acks := make([]jetstream.PubAckFuture, len(ids))
	for i, id := range ids {
		m := &nats.Msg{Subject: strings.ToLower(queue) + ".a", Header: nats.Header{jsapi.HdrJobID: {strconv.Itoa(id)}}}
		m.Data = noise(id, smallJob)
		var err error
		acks[i], err = r.js.PublishMsgAsync(m)
		must(r.t, "publishing", err)
	}
	for i, ack := range acks {
		select {
		case ok := <-ack.Ok():
			name := fmt.Sprint(queue, " ", ids[i])
			if !ok.Duplicate || !r.confirmed[name] { // a try that has timed out may have stored it
				r.stored = append(r.stored, ids[i])
			}
			r.confirmed[name] = true
		case err := <-ack.Err():
			if api, ok := errors.AsType[*jetstream.APIError](err); ok && api.ErrorCode == noRoom {
				r.rejected++
			}
			failed, r.lastErr = append(failed, ids[i]), err
		}
	}
	return failed
}

func noise(seed, size int) []byte {
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16)}).Read(body) // never fails
	return body
}

func idRange(from, count int) []int {
	ids := make([]int, count)
	for i := range ids {
		ids[i] = from + i
	}
	return ids
}

// publish retries until the queue has taken the jobs with these IDs.
func (r *historyRig) publish(ctx context.Context, queue string, ids []int) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	must(r.t, "publishing", process.Until(ctx, func() error {
		ids = r.try(queue, ids)
		if len(ids) > 0 {
			return fmt.Errorf("job %d and %d others are not stored: %w", ids[0], len(ids)-1, r.lastErr)
		}
		return nil
	}))
}

// work acknowledges the jobs of a queue with a result of that size, until stop is called.
func (r *historyRig) work(ctx context.Context, queue string, result int) (stop func()) {
	r.t.Helper()
	c, err := r.js.Consumer(ctx, queue, "workers")
	must(r.t, "finding the consumer", err)
	var done atomic.Int64
	running, err := c.Consume(func(m jetstream.Msg) {
		if result == 0 {
			_ = m.Ack() // a job whose ack is lost comes again
			return
		}
		_, _ = r.js.Conn().Request(m.Reply(), append([]byte("+ACK "), noise(int(done.Add(1)), result)...), jobWait)
	})
	must(r.t, "consuming", err)
	return running.Stop
}

func (r *historyRig) state(ctx context.Context, stream string) (state jetstream.StreamState) {
	r.t.Helper()
	must(r.t, "asking for "+stream, process.Until(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, jobWait)
		defer cancel()
		s, err := r.js.Stream(ctx, stream)
		if err == nil {
			state = s.CachedInfo().State
		}
		return err
	}))
	return state
}

// awaitAtMost waits until a queue holds no more than this many jobs.
func (r *historyRig) awaitAtMost(ctx context.Context, queue string, jobs uint64) {
	r.t.Helper()
	must(r.t, "draining", process.Until(ctx, func() error {
		if n := r.state(ctx, queue).Msgs; n > jobs {
			return fmt.Errorf("%d jobs are left", n)
		}
		return nil
	}))
}

// carry passes jobs through a queue.
func (r *historyRig) carry(ctx context.Context, queue string, count, result int) {
	r.t.Helper()
	stop := r.work(ctx, queue, result)
	defer stop()
	began := time.Now()
	for from := 0; from < count; from += chunk {
		r.publish(ctx, queue, idRange(from, chunk))
		r.awaitAtMost(ctx, queue, chunk)
	}
	r.awaitAtMost(ctx, queue, 0)
	r.t.Logf("%d jobs took %v, with %d rejected publishes; %d records are kept", count, time.Since(began).Round(time.Second),
		r.rejected, r.state(ctx, queue+"_HISTORY").Msgs)
}

// wantKnown checks that the jobs that were stored last would not run again, and that no disk has run out. They need not
// have the highest IDs, because a rejected job is stored later.
func (r *historyRig) wantKnown(ctx context.Context, queue string, count int) {
	r.t.Helper()
	before := len(r.stored)
	for ids := range slices.Chunk(r.stored[before-count:], chunk) {
		if r.publish(ctx, queue, ids); len(r.stored) > before {
			r.t.Fatalf("%d of the %d IDs from %d on are unknown", len(r.stored)-before, len(ids), ids[0])
		}
	}
	for _, name := range []string{"job_records_dropped_total", "disk_full_total"} {
		if n := r.metric(ctx, name, r.Nodes...); n != 0 {
			r.t.Errorf("%s is %v", name, n)
		}
	}
}

// wantReported checks that the log, the metrics and "queue info" say that a history has given way.
func (r *historyRig) wantReported(ctx context.Context, queue string) {
	r.t.Helper()
	if info := r.queue(ctx, "info", queue); !strings.Contains(info, "removed early") {
		r.t.Errorf("queue info has no warning:\n%s", info)
	}
	var logs string
	for _, n := range r.Nodes {
		logs += n.Log(1 << 20)
	}
	evicted := r.metric(ctx, "job_records_evicted_total", r.Nodes...)
	if logged := strings.Contains(logs, "removing the oldest records"); evicted == 0 || !logged {
		r.t.Errorf("%v records are counted as evicted; logged: %v", evicted, logged)
	}
}

func TestTmpfsHistoryGivesWayToItsQueue(t *testing.T) {
	for name, c := range map[string]struct {
		disks        []int
		jobs, result int
	}{
		"one node":      {[]int{tightDisk}, 200_000, 0},
		"three nodes":   {[]int{tightDisk, tightDisk, tightDisk}, 200_000, 0},
		"large results": {[]int{tightDisk}, 10_000, jsapi.MaxJobResult},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, r := newHistoryRig(t, nil, c.disks...)
			r.queue(ctx, "add", "Q")
			r.carry(ctx, "Q", c.jobs, c.result)
			r.wantKnown(ctx, "Q", c.jobs)
			r.wantReported(ctx, "Q")
		})
	}
}

func TestTmpfsHistoryGivesWayOnAFollower(t *testing.T) {
	const jobs = 80_000
	ctx, r := newHistoryRig(t, nil, 4<<30, 4<<30, tightDisk)
	r.queue(ctx, "add", "Q")
	if leader, err := r.Leader(ctx, 1); err != nil || leader == r.Nodes[2] {
		must(t, "stopping the small node", r.Nodes[2].Stop())
		must(t, "starting it again", r.Nodes[2].Start())
		must(t, "waiting for the cluster", r.WaitReady(ctx))
	}
	r.carry(ctx, "Q", jobs, 0)
	r.wantKnown(ctx, "Q", jobs)
	if r.metric(ctx, "job_records_evicted_total", r.Nodes[:2]...) == 0 {
		t.Error("the nodes with large disks have removed no record")
	}
}

// The backlog fits only if the history of an idle queue in another group shrinks. Draining it then keeps every ID.
func TestTmpfsIdleHistoryGivesWayToABacklog(t *testing.T) {
	const old, jobs = 40_000, 90_000
	ctx, r := newHistoryRig(t, []string{"--groups", "2"}, tmpfsSize)
	r.queue(ctx, "add", "IDLE")
	r.queue(ctx, "add", "Q")
	r.carry(ctx, "IDLE", old, 0)
	for from := 0; from < jobs; from += chunk {
		r.publish(ctx, "Q", idRange(from, chunk))
	}
	r.wantReported(ctx, "IDLE")
	for from := jobs; ; from += chunk {
		r.rejected = 0
		if r.try("Q", idRange(from, chunk)); r.rejected > 0 {
			break
		}
	}
	stop := r.work(ctx, "Q", 0)
	defer stop()
	r.awaitAtMost(ctx, "Q", 0)
	r.wantKnown(ctx, "Q", len(r.stored)-old)
}

// A purge that kept its jobs for an undo would leave the disk as full as before.
func TestTmpfsPurgeFreesAFullDisk(t *testing.T) {
	ctx, r := newHistoryRig(t, nil, tightDisk)
	r.queue(ctx, "add", "Q")
	from := 0
	for ; r.rejected == 0; from += chunk {
		r.try("Q", idRange(from, chunk))
	}
	if out := r.queue(ctx, "purge", "Q", "--force"); !strings.Contains(out, "cannot be undone, because a disk is nearly full") {
		t.Errorf("the purge has printed %q", out)
	}
	for ids := range slices.Chunk(idRange(from, len(r.stored)/2), chunk) {
		r.publish(ctx, "Q", ids)
	}
}
