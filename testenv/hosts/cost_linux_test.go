package hosts

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	// benchLoad is the time between two jobs of a queue, and benchTime the length of a measurement.
	benchLoad = 50 * time.Millisecond
	benchTime = 10 * time.Second
)

func newBenchFleet(t *testing.T) *fleet {
	if os.Getenv("BENCH_SCALE_OUT") != "1" {
		t.Skip("a measurement; run `make bench-scale-out` on an idle machine")
	}
	f := newFleet(t)
	if f != nil {
		// Only the measurement itself moves streams.
		f.env = append(f.env, shortWaits+",min-bytes=1000000000000,min-rate=1000000")
	}
	return f
}

// startEven starts a cluster whose nodes each lead as many queues, or three nodes with one group.
func (f *fleet) startEven(nodes, copies int) {
	groups := 1
	if nodes > copies {
		groups = nodes
	}
	f.flags = []string{"--copies", strconv.Itoa(copies), "--groups", strconv.Itoa(groups)}
	f.launch(nodes)
	f.awaitLayout(settle, hasGroups(groups), hasCopies(copies), noNodeLeadsTwo, restsFor(2*time.Second))
}

func (f *fleet) wait(d time.Duration) {
	select {
	case <-time.After(d):
	case <-f.t.Context().Done():
	}
}

// usage is what a node has used.
type usage struct{ cpuSeconds, writtenBytes, fsyncs float64 }

func (f *fleet) usage(n *node) usage {
	metrics, err := n.get("/metrics")
	must(f.t, err)
	return usage{sum(metrics, "process_cpu_seconds_total"), sum(metrics, "holdfast_log_written_bytes_total"), sum(metrics, "holdfast_log_fsyncs_total")}
}

// sum adds the last fields of the lines that have a prefix.
func sum(text []byte, prefix string) (total float64) {
	for line := range bytes.Lines(text) {
		if fields := strings.Fields(string(line)); bytes.HasPrefix(line, []byte(prefix)) {
			value, _ := strconv.ParseFloat(fields[len(fields)-1], 64)
			total += value
		}
	}
	return total
}

// busiest returns the most that any node uses of each resource per second.
func (f *fleet) busiest(period time.Duration) (most usage) {
	before, began := map[*node]usage{}, map[*node]time.Time{}
	for _, n := range f.nodes {
		before[n], began[n] = f.usage(n), time.Now()
	}
	f.wait(period)
	for _, n := range f.nodes {
		after, seconds := f.usage(n), time.Since(began[n]).Seconds()
		most.cpuSeconds = max(most.cpuSeconds, (after.cpuSeconds-before[n].cpuSeconds)/seconds)
		most.writtenBytes = max(most.writtenBytes, (after.writtenBytes-before[n].writtenBytes)/seconds)
		most.fsyncs = max(most.fsyncs, (after.fsyncs-before[n].fsyncs)/seconds)
	}
	return most
}

func (f *fleet) measureCost(nodes, copies int) {
	f.startEven(nodes, copies)
	idle := f.busiest(benchTime / 4)
	f.startLoad(benchLoad)
	begin := time.Now()
	used := f.busiest(benchTime)
	seconds, jobs := time.Since(begin).Seconds(), 0
	for _, q := range f.load.queues {
		jobs += q.completed(begin)
	}
	rate := float64(jobs) / seconds
	f.logf("result: %d nodes, %d copies, %.0f jobs/s. Per job on the busiest node: %.0f µs, %.1f KiB of log, %.2f fsyncs. Idle: %.1f%% of a core",
		nodes, copies, rate, 1e6*used.cpuSeconds/rate, used.writtenBytes/rate/1024, used.fsyncs/rate, 100*idle.cpuSeconds)
	f.load.finish()
}

func TestMeasureThreeNodes(t *testing.T) {
	if f := newBenchFleet(t); f != nil {
		f.measureCost(3, 3)
	}
}

func TestMeasureNineNodesWithThreeCopies(t *testing.T) {
	if f := newBenchFleet(t); f != nil {
		f.measureCost(9, 3)
	}
}

func TestMeasureNineNodesWithFiveCopies(t *testing.T) {
	if f := newBenchFleet(t); f != nil {
		f.measureCost(9, 5)
	}
}

// publishTimes returns how long the publishes took that began in a period, with their retries.
func publishTimes(queues []*queue, from, to time.Time) (times []time.Duration) {
	for _, q := range queues {
		for _, j := range q.Records(from) {
			if j.Sequence != 0 && j.First.Before(to) {
				times = append(times, j.Stored.Sub(j.First))
			}
		}
	}
	return times
}

func p99(times []time.Duration) time.Duration {
	slices.Sort(times)
	return times[len(times)*99/100].Round(100 * time.Microsecond)
}

// TestMeasureMove moves a queue with a backlog back and forth between two groups.
func TestMeasureMove(t *testing.T) {
	const moves, backlog = 4, 64 << 20
	// These paces leave most of two CPUs idle. On a saturated machine all requests wait, with a move and without.
	const neighbourPace, otherPace = 200 * time.Millisecond, 2 * time.Second
	f := newBenchFleet(t)
	if f == nil {
		return
	}
	if rate := os.Getenv("MOVE_RATE"); rate != "" {
		f.env = append(f.env, "HOLDFAST_MOVE_RATE="+rate)
	}
	f.startEven(9, 3)
	f.startLoad(otherPace)
	l, moved := f.awaitLayout(stall), f.load.queues[0]
	groups := []uint32{l.groupOf(f.load.queues[1]), l.groupOf(moved)}
	neighbours := slices.DeleteFunc(slices.Clone(f.load.queues), func(q *queue) bool {
		return q == moved || !slices.Contains(groups, l.groupOf(q))
	})
	for _, q := range neighbours {
		q.SetPace(neighbourPace)
	}
	moved.SetPace(benchLoad)
	conn, js := f.load.connect(f.servers())
	defer conn.Close()
	for range backlog / backlogBytes {
		must(t, f.load.addToBacklog(js, moved))
	}

	// The other groups show what comes from sharing one machine.
	others := slices.DeleteFunc(slices.Clone(f.load.queues), func(q *queue) bool { return slices.Contains(groups, l.groupOf(q)) })
	var quiet, moving, othersQuiet, othersMoving []time.Duration
	for i := range moves {
		rested := time.Now().Add(time.Second)
		f.wait(time.Second + benchTime/2)
		begin := time.Now()
		_, err := f.output(f.nodes[0], "cluster", "move", moved.name, "--to", fmt.Sprint(groups[i%2]))
		must(t, err)
		end := time.Now()
		f.load.awaitService(end)
		pause, _ := moved.longestPause(begin, end)
		f.logf("result: moved in %.1f s; the queue paused for %.2f s", end.Sub(begin).Seconds(), pause.Seconds())
		quiet = append(quiet, publishTimes(neighbours, rested, begin)...)
		moving = append(moving, publishTimes(neighbours, begin, end)...)
		othersQuiet = append(othersQuiet, publishTimes(others, rested, begin)...)
		othersMoving = append(othersMoving, publishTimes(others, begin, end)...)
	}
	f.logf("result: p99 of the publishes to %d neighbours: %v between the moves (%d), %v during them (%d)",
		len(neighbours), p99(quiet), len(quiet), p99(moving), len(moving))
	f.logf("result: p99 in the other groups: %v between the moves (%d), %v during them (%d)",
		p99(othersQuiet), len(othersQuiet), p99(othersMoving), len(othersMoving))
	f.load.finish()
}
