package hosts

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const (
	// shortWaits replaces the waiting times of placement that are minutes. Those that decide on safety keep their defaults.
	shortWaits = "HOLDFAST_PLACEMENT_TUNING=stable=5s,retire=10s,rest=30s,window=10s"
	rest       = 30 * time.Second
	// lightLoad is the time between two jobs of a queue.
	lightLoad = 500 * time.Millisecond
	// settle is how long placement may take to reach its goal.
	settle = 5 * time.Minute
	// With the default waits, 1 GiB must spread over new nodes within 10 min, and return to one group within 20 min. These
	// are the two limits less the time that shortWaits saves.
	spreadLimit, shrinkLimit = 9 * time.Minute, 10 * time.Minute
	// failover is how soon all queues must serve after a kill.
	failover = 10 * time.Second
)

// A fleet is a cluster with many queues.
type fleet struct {
	*cluster
	load *queueLoad
}

// newFleet returns a cluster without nodes, or nil outside the sandbox.
func newFleet(t *testing.T, releases ...string) *fleet {
	if os.Getenv("HOSTS") != "1" {
		t.Skip("takes minutes and needs network namespaces; run `make hosts`")
	}
	box := enterSandbox(t, releases...)
	if box == nil {
		return nil
	}
	c := &cluster{network: newNetwork(t, box.dir), bin: filepath.Join(box.dir, "holdfast"), logs: box.logs}
	c.secrets = []string{c.newSecret()}
	// By default each node would count on half of the machine's memory.
	c.env = []string{shortWaits, "HOLDFAST_MEMORY=512MiB"}
	return &fleet{cluster: c}
}

func (f *fleet) logf(format string, args ...any) {
	f.t.Helper()
	f.t.Log(time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// startLoad creates the queues, with clients on all nodes.
func (f *fleet) startLoad(every time.Duration) {
	f.load = newQueueLoad(f.network, every)
	f.load.attach(f.nodes...)
	f.load.awaitService(time.Now())
}

// requirePause fails if a queue has paused for longer than a limit since an event.
func (f *fleet) requirePause(event string, since time.Time, limit time.Duration) {
	f.t.Helper()
	pause, description := f.load.awaitService(since)
	f.logf("%s: %s", event, description)
	if pause > limit {
		f.t.Errorf("%s: a queue paused for %v, want at most %v", event, pause, limit)
	}
}

// kill ends nodes at the same time, and requires that all queues serve again soon.
func (f *fleet) kill(victims ...*node) {
	f.t.Helper()
	var names []string
	begin := time.Now()
	for _, n := range victims {
		must(f.t, n.Signal(syscall.SIGKILL))
		names = append(names, n.name)
	}
	for _, n := range victims {
		<-n.Done()
	}
	f.nodes = f.except(victims...)
	f.requirePause("killed "+strings.Join(names, ", "), begin, failover)
}

// revive restarts killed nodes with their data.
func (f *fleet) revive(nodes ...*node) {
	f.nodes = append(f.nodes, nodes...)
	for _, n := range nodes {
		f.start(n)
	}
	f.awaitReady(nodes...)
}

func (f *fleet) named(name string) *node {
	return f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n.name == name })]
}

// killZone kills the zone of the metadata leader, and returns its nodes.
func (f *fleet) killZone() []*node {
	zone := f.named(f.awaitLayout(settle, f.spansZones)[metadataGroup].leader).zone
	victims := slices.DeleteFunc(slices.Clone(f.nodes), func(n *node) bool { return n.zone != zone })
	f.kill(victims...)
	return victims
}

// terminateAll sends SIGTERM to nodes at the same time, without asking whether they may stop.
func (f *fleet) terminateAll(nodes ...*node) {
	for _, n := range nodes {
		must(f.t, n.Signal(syscall.SIGTERM))
	}
	f.nodes = f.except(nodes...)
}

func (f *fleet) awaitCleanExit(nodes ...*node) {
	f.t.Helper()
	for _, n := range nodes {
		select {
		case <-n.Done():
		case <-time.After(settle):
			_, why := n.get("/readyz")
			f.t.Fatalf("%s still runs %v after SIGTERM: %v\n%s", n.name, settle, why, f.status())
		}
		if n.ExitCode() != 0 {
			f.t.Fatalf("%s exited with code %d after SIGTERM:\n%s", n.name, n.ExitCode(), n.Tail(2000))
		}
	}
}

func TestUpgradedClusterGrowsLosesAZoneAndShrinks(t *testing.T) {
	oldRelease := os.Getenv("PREVIOUS_RELEASE")
	f := newFleet(t, oldRelease)
	if f == nil {
		return
	}
	data, err := strconv.Atoi(cmp.Or(os.Getenv("BACKLOG_MIB"), "1024"))
	must(t, err)
	data <<= 20
	// The size below which a group is not worth balancing keeps its proportion; for 1 GiB that is the default.
	f.env = append(f.env, fmt.Sprint(shortWaits, ",min-bytes=", data/16))
	current := f.bin
	f.zones, f.bin = 3, filepath.Join(f.dir, oldRelease, "holdfast")
	f.launch(3)
	f.startLoad(lightLoad)
	f.logf("three nodes of %s hold %d MiB", oldRelease, f.load.fill(data, 64<<20)>>20)

	f.bin, f.flags = current, []string{"--copies", "3"}
	begin := time.Now()
	for _, n := range f.nodes {
		f.stop(n)
		f.start(n)
		f.awaitReady(n)
	}
	f.requirePause("upgraded", begin, maxIdle)

	begin = time.Now()
	f.launch(6)
	f.load.attach(f.nodes...)
	attached := time.Now()
	spread := []goal{hasGroups(9), hasCopies(3), everyGroupServes, noNodeLeadsTwo, sharesAtMost(0.4), f.spansZones}
	f.awaitLayout(spreadLimit-time.Since(begin), spread...)
	f.logf("spread over nine nodes after %v", time.Since(begin).Round(time.Second))
	l := f.awaitLayout(settle, append(spread, restsFor(2*rest))...)
	f.logf("at rest after %v; the fullest node holds %.0f%%:\n%s", (time.Since(begin) - 2*rest).Round(time.Second), 100*l.largestShare(), l)
	f.requirePause("grew", attached, failover)

	f.revive(f.killZone()...)
	f.awaitLayout(settle, spread...)
	f.awaitMayFail(settle, 1)

	// The three oldest nodes, one in each zone, are among those that stop.
	slices.SortFunc(f.nodes, func(a, b *node) int { return a.addr.Compare(b.addr) })
	leaving := slices.Clone(f.nodes[:6])
	begin = time.Now()
	f.terminateAll(leaving...)
	f.awaitCleanExit(leaving...)
	f.logf("six nodes exited after %v", time.Since(begin).Round(time.Second))
	f.updateNames()
	f.awaitLayout(shrinkLimit-time.Since(begin), hasGroups(1), hasCopies(3))
	f.logf("one group after %v", time.Since(begin).Round(time.Second))
	f.requirePause("shrank", begin, 5*time.Second)
	f.load.finish()
}

func TestFiveCopiesSurviveTwoNodesAndAZone(t *testing.T) {
	f := newFleet(t)
	if f == nil {
		return
	}
	f.zones, f.flags = 3, []string{"--copies", "5", "--groups", "9"}
	f.launch(9)
	spread := []goal{hasGroups(9), hasCopies(5), noNodeLeadsTwo, f.spansZones}
	f.awaitLayout(settle, spread...)
	f.startLoad(lightLoad)
	f.load.fill(128<<20, 64<<20)
	f.awaitMayFail(settle, 2)

	f.revive(f.killZone()...)
	l := f.awaitLayout(settle, append(spread, everyGroupServes)...)
	f.awaitMayFail(settle, 2)

	// The worst pair is the metadata leader and the node that shares the most groups with it.
	leader, shared := f.named(l[metadataGroup].leader), map[string]int{}
	for _, g := range l {
		for _, voter := range g.voters {
			if voter != leader.name && slices.Contains(g.voters, leader.name) {
				shared[voter]++
			}
		}
	}
	partner := slices.MaxFunc(slices.Sorted(maps.Keys(shared)), func(a, b string) int { return shared[a] - shared[b] })
	begin := time.Now()
	f.kill(leader, f.named(partner))
	f.updateNames()
	f.awaitMayFail(2*time.Minute-time.Since(begin), 2)
	f.logf("two nodes may fail again after %v:\n%s", time.Since(begin).Round(time.Second), f.awaitLayout(settle, hasCopies(5)))
	f.load.finish()
}

func TestBusyQueueGetsAGroupToItself(t *testing.T) {
	f := newFleet(t)
	if f == nil {
		return
	}
	f.flags = []string{"--copies", "3"}
	f.launch(9)
	f.load = newQueueLoad(f.network, lightLoad)
	// It gets half of all jobs. One publisher, which waits for each reply, would not reach that rate on a busy machine.
	busy := f.load.queues[0]
	busy.publishers = 10
	busy.SetPace(time.Duration(busy.publishers) * lightLoad / (queueCount - 1))
	f.load.attach(f.nodes...)
	f.load.awaitService(time.Now())
	begin := time.Now()
	l := f.awaitLayout(settle, hasGroups(9), hasCopies(3), func(l layout) error {
		if queues := l.group(l.groupOf(busy)).queues; len(queues) != 1 {
			return fmt.Errorf("the group of %s has %d queues", busy.name, len(queues))
		}
		return nil
	})
	f.logf("%s is alone after %v:\n%s", busy.name, time.Since(begin).Round(time.Second), l)
	f.requirePause("moved", begin, failover)
	f.load.finish()
}

// discard kills all nodes and frees their disks, so that the next nodes form a new cluster.
func (f *fleet) discard() {
	f.load.detach()
	for _, n := range f.nodes {
		must(f.t, n.Kill())
		must(f.t, syscall.Unmount(n.dataDir(), syscall.MNT_DETACH))
	}
	f.terminate(f.nodes...)
}

// fillUp publishes until the cluster is full for good, and returns the bytes that it holds. A node that runs low on space
// rejects publishes at first only until it has shortened its logs.
func (f *fleet) fillUp(rate int) int {
	const reclaim = 15 * time.Second // longer than that takes
	stored := f.load.fill(math.MaxInt, rate)
	f.logf("%d nodes first rejected a publish at %d MiB", len(f.nodes), stored>>20)
	for mark, grew := stored, time.Now(); time.Since(grew) < reclaim; {
		f.wait(time.Second / 2)
		stored = f.load.fill(math.MaxInt, rate)
		if stored-mark > stored/50 {
			mark, grew = stored, time.Now()
		}
	}
	f.logf("%d nodes are full at %d MiB:\n%s", len(f.nodes), stored>>20, f.status())
	return stored
}

func TestNineNodesHoldMoreRestoreAndKeepWhatDoesNotFit(t *testing.T) {
	f := newFleet(t)
	if f == nil {
		return
	}
	// The space for replicas is a quarter of that on a disk of 4 GiB, and so is the size from which streams move.
	const reserve = 384 << 20 // the defaults of --disk-min-free with three copies, and of --disk-ballast
	f.diskBytes, f.flags = reserve+(4<<30-reserve)/4, []string{"--copies", "3"}
	f.env = append(f.env, fmt.Sprint(shortWaits, ",min-bytes=", 16<<20))
	f.launch(3)
	f.load = newQueueLoad(f.network, lightLoad)
	three := f.fillUp(32 << 20)
	f.discard()

	// Streams spread only once they have a size. The test fills a disk in seconds, and so has to wait for that.
	f.launch(9)
	f.startLoad(lightLoad)
	f.load.fill(160<<20, 64<<20)
	f.awaitLayout(settle, hasGroups(9), hasCopies(3), everyGroupServes, sharesAtMost(0.4), restsFor(3*time.Second))
	nine := f.fillUp(32 << 20)
	ratio := float64(nine) / float64(three)
	if f.logf("nine nodes hold %.2f times as much", ratio); ratio < 2.5 {
		t.Error("want at least 2.5")
	}
	f.load.finishJobs()

	// A backup keeps the files that compactions replace, and ends if that takes too much space. They may replace all.
	for _, n := range f.nodes {
		must(t, syscall.Mount("tmpfs", n.dataDir(), "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", 2*f.diskBytes+reserve)))
	}
	f.wait(2 * time.Second) // nodes check their free space every second
	archive := filepath.Join(f.dir, "backup")
	_, err := f.output(f.nodes[0], "backup", archive)
	must(t, err)
	f.discard()
	f.diskBytes += f.diskBytes / 4 // a node that is low on space takes no copy
	for i, n := range f.provision(9) {
		_, err := f.output(n, "restore", archive, "--part", fmt.Sprintf("%d/9", i+1), "--data-dir", n.dataDir(), "--node-id", n.name)
		must(t, err)
	}
	must(t, os.Remove(archive))
	begin := time.Now()
	for _, n := range f.nodes {
		f.start(n)
	}
	l := f.awaitLayout(settle, hasCopies(3), everyGroupServes)
	f.awaitReady(f.nodes...)
	f.logf("restored onto nine nodes after %v:\n%s", time.Since(begin).Round(time.Second), l)

	f.stopTooMany()
	f.load.checkBacklog()
}

// stopTooMany sends SIGTERM to six nodes although the data does not fit on the others.
func (f *fleet) stopTooMany() {
	leaving := slices.Clone(f.nodes[:6])
	f.terminateAll(leaving...)
	running := func() []*node {
		return slices.DeleteFunc(slices.Clone(leaving), func(n *node) bool { return !n.Running() })
	}
	f.wait(2 * stall) // longer than any shutdown that does not wait for its copies
	if len(running()) == 0 {
		f.t.Fatal("all six nodes exited")
	}
	for _, n := range running() {
		poll.Within(f.t, stall, n.name+" to say why it stays", func() error {
			if !n.Running() {
				return nil
			}
			_, err := n.get("/readyz")
			if err == nil {
				return errors.New("it is ready")
			}
			if !strings.Contains(err.Error(), "disk") {
				return err
			}
			f.logf("%v", err)
			return nil
		})
	}
	f.nodes = append(f.nodes, running()...)
	f.awaitCleanExit(slices.DeleteFunc(leaving, func(n *node) bool { return slices.Contains(f.nodes, n) })...)
	f.updateNames()
	f.logf("%d nodes still run:\n%s", len(f.nodes), f.status())
}

func TestSevenNodesWithoutCopiesKeepOneGroupOnAllNodes(t *testing.T) {
	f := newFleet(t)
	if f == nil {
		return
	}
	everywhere := func(l layout) error {
		for id, g := range l {
			if len(g.voters) != 5 || len(g.nonVoters) != len(f.nodes)-5 || len(g.holders) != len(f.nodes) {
				return fmt.Errorf("group %d does not have five voters and a replica on every node", id)
			}
		}
		return nil
	}
	f.launch(3)
	f.startLoad(lightLoad)
	f.launch(4)
	f.load.attach(f.nodes...)
	// Placement would have added groups by then.
	l := f.awaitLayout(stall+rest, hasGroups(1), everywhere, restsFor(rest/2))
	f.awaitMayFail(stall, 2)

	// The pace of such a cluster: two voters at once, each gone within 30 s, and 30 s after a kill.
	begin := time.Now()
	leaving := []*node{f.named(l[streamGroup].voters[0]), f.named(l[streamGroup].voters[1])}
	f.stop(leaving...)
	f.logf("two voters exited after %v", time.Since(begin).Round(100*time.Millisecond))
	f.nodes = f.except(leaving...)
	f.awaitMayFail(stall, 2)
	f.requirePause("stopped two voters", begin, 5*time.Second)
	f.revive(leaving...)
	l = f.awaitLayout(stall, hasGroups(1), everywhere)

	begin = time.Now()
	f.kill(f.named(l[streamGroup].leader))
	f.updateNames()
	f.awaitMayFail(stall-time.Since(begin), 2)
	f.logf("two nodes may fail again after %v", time.Since(begin).Round(time.Second))
	f.load.finish()
}
