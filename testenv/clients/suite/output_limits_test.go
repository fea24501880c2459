package suite

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// memoryBudget is the smallest that a node takes, in MiB. Workers must stay within it too.
const memoryBudget = 256

// floodPatience ends the wait for a full-size flood, which takes minutes on a busy machine.
const floodPatience = 5 * patience

func checkPeakMemory(t *testing.T, name string, pid int) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	check(t, err)
	_, field, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	_, err = fmt.Sscan(field, &kib)
	check(t, err)
	t.Logf("peak memory of the %s: %d MiB", name, kib>>10)
	equal(t, "the "+name+" is within its memory", kib>>10 <= memoryBudget, true)
}

func (q queue) outputBytes() int {
	q.t.Helper()
	info := decode[struct{ Holdfast object }](q.t, q.request("$JS.API.STREAM.INFO."+q.name, ""))
	bytes, _ := info.Holdfast["output_bytes"].(float64) // missing if it is 0
	return int(bytes)
}

// expireOutput requires that the queue's output is within a limit, and is removed with the records of its jobs.
func (q queue) expireOutput(limit int) {
	q.t.Helper()
	if stored := q.outputBytes(); stored == 0 || stored > limit {
		q.t.Fatalf("the queue has %d bytes of output, want 1 to %d", stored, limit)
	}
	q.holdfast("queue edit", "--history-max-age", "1s", "--force")
	eventually(q.t, func() error { return expect(q.outputBytes(), 0) })
}

func TestOutputFlood(t *testing.T) {
	t.Parallel()
	args := streamArgs{Steps: 1, Count: 120, Bytes: 50_000}
	if soak {
		args.Count = 20_000 // 1 GB
	}
	c := startCluster(t, 1, "--memory", fmt.Sprint(memoryBudget, "MiB"))
	for _, l := range oneLibrary() {
		t.Run(l.name, func(t *testing.T) {
			q, neighbour := newQueueOn(t, c), newQueueOn(t, c).worker(languages[0])
			caller, worker := q.start(l), q.worker(l, asWorkflow, object{"tasks": list{"stream"}})
			// Without pauses, the worker has to drop lines. With them, most reach the server.
			for _, args.MS = range []int{0, 1} {
				j := caller.send("enqueue", object{"task": "stream", "args": args, "options": object{"max_attempts": 1}}).job()
				result, served := j.result(), 0
				within(t, time.Now(), floodPatience, func() error {
					neighbour.enqueue("echo", served, nil).result().is(served)
					served++
					return expect(len(result.reply), 1)
				})
				t.Logf("the neighbour has run %d jobs meanwhile", served)
				tags, output := decode[[]string](t, result.ok()), j.send("follow").transcript()
				equal(t, "the follower meets a gap", output.Gap, true)
				contains(t, output.String(), fmt.Sprintf("%s:%d:", tags[0], args.Count-1))
			}
			checkPeakMemory(t, "worker", worker.cmd.Process.Pid)
			checkPeakMemory(t, "node", c.Nodes[0].PID())
			q.expireOutput(2*4<<20 + 4096)
		})
	}
}

func TestOutputAtAFullQuota(t *testing.T) {
	t.Parallel()
	const quota = 4 << 20
	jobs := 100
	if soak {
		jobs = 10_000
	}
	for _, l := range oneLibrary() {
		t.Run(l.name, func(t *testing.T) {
			c := startCluster(t, 1, "--nats-config", "testdata/quota.conf", "--memory", fmt.Sprint(memoryBudget, "MiB"))
			q, other := newQueueOn(t, c), newQueueOn(t, c)
			p, neighbour := q.start(l), other.start(languages[0])
			neighbour.enqueueMany("double", 10, object{"number": 1}, object{})
			args := decode[object](t, []byte(encode(t, streamArgs{Count: 5, Bytes: 2000, MS: 1})))
			p.enqueueMany("stream", jobs, args, object{"max_attempts": 1})
			ballast := uint64(0)
			for _, size := range []int{200_000, 10_000, 500} {
				for neighbour.tryEnqueue("echo", filler(size), object{"delay_ms": hourMS}).wait().Error == nil {
					ballast++
				}
			}
			p.tryEnqueue("echo", filler(1000), nil).fails("rejected", "resource limits exceeded")

			p.work(object{"tasks": list{"stream"}, "concurrency": 100})
			eventually(t, func() error { return expect(q.outputBytes() > 0, true) })
			neighbour.work()
			eventually(t, func() error { return expect(other.state("").Messages, ballast) })
			t.Logf("the neighbour's jobs have ended with %d jobs left", q.state("").Messages)
			within(t, time.Now(), floodPatience, func() error { return expect(q.state("").Messages, 0) })
			equal(t, "dead letters", q.state("_DEAD").LastSeq, 0)
			checkPeakMemory(t, "worker", p.cmd.Process.Pid)
			checkPeakMemory(t, "node", c.Nodes[0].PID())
			q.expireOutput(quota / 16)
		})
	}
}
