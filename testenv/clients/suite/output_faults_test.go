package suite

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// streamArgs are those of the task stream.
type streamArgs struct {
	Steps int     `json:"steps"`
	Count int     `json:"count"`
	Bytes int     `json:"bytes"`
	MS    int     `json:"ms"`
	Fail  float64 `json:"fail"`
}

// A followedJob is a job of the task stream, with a follower that keeps reconnecting.
type followedJob struct {
	job
	args     streamArgs
	follower call
}

func (p *program) stream(args streamArgs) followedJob {
	p.t.Helper()
	j := p.send("enqueue", object{"task": "stream", "args": args, "options": object{}}).job()
	return followedJob{j, args, j.send("follow", object{"reconnect": 7})}
}

// verify requires exactly the output of the tries that the result names, unless the follower was told that it is incomplete.
func (j followedJob) verify() (complete bool) {
	t := j.p.t
	t.Helper()
	output, got, want := j.follower.transcript(), map[string][]any{}, map[string][]any{}
	for _, line := range output.Lines {
		got[line.Topic] = append(got[line.Topic], line.Value)
	}
	for _, tag := range decode[[]string](t, j.result().ok()) {
		for i := range j.args.Count {
			want["token"] = append(want["token"], fmt.Sprintf("%s:%d:%s", tag, i, filler(j.args.Bytes)))
		}
		if j.args.Steps > 0 {
			want["saved"] = append(want["saved"], tag)
		}
	}
	if !output.Incomplete && encode(t, got) != encode(t, want) {
		t.Fatalf("%s: the output of job %d:\n got %.3000s\nwant %.3000s", j.p.name, j.Seq, encode(t, got), encode(t, want))
	}
	return !output.Incomplete
}

func TestOutputThroughFaults(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for _, l := range oneLibrary() {
		t.Run(l.name+"/workflows", func(t *testing.T) { streamThroughFaults(t, c, l, asWorkflow) })
		if soak {
			t.Run(l.name+"/tasks", func(t *testing.T) { streamThroughFaults(t, c, l, nil) })
		}
	}
}

// streamThroughFaults injects each fault while a new set of jobs is streaming. Every fifth try fails besides.
func streamThroughFaults(t *testing.T, c *process.Cluster, l language, kind object) {
	jobs := make([]followedJob, 6)
	if soak {
		jobs = make([]followedJob, 100)
	}
	q := newQueueOn(t, c)
	q.holdfast("queue add", "--ack-wait", "3s", "--retry-base", "50ms", "--retry-max", "200ms")
	settings := object{"tasks": list{"stream"}, "concurrency": len(jobs)}
	caller, worker := q.start(l), q.worker(l, settings, kind)
	var counts []string
	total := 0
	for _, fault := range []string{"worker kill", "leader kill", "worker freeze"} {
		for i := range jobs {
			args := streamArgs{Steps: 2, Count: 10, MS: 40, Fail: 0.2}
			if kind == nil {
				args.Steps, args.Count = 0, 20
			}
			jobs[i] = caller.stream(args)
		}
		last := jobs[len(jobs)-1]
		last.send("follow", object{"until": 3}).ok()
		switch fault {
		case "worker kill":
			worker.kill()
			worker = q.worker(l, settings, kind)
		case "leader kill":
			check(t, leaderOf(t, c).Kill())
			leaderOf(t, c)
			check(t, processtest.Boot(t.Context(), c))
		case "worker freeze":
			freeze(t, worker.cmd.Process.Pid)
			q.worker(l, settings, kind)
			q.awaitLostLease(last.Seq)
			worker.signal(syscall.SIGCONT)
		}
		complete := len(slices.DeleteFunc(slices.Clone(jobs), func(j followedJob) bool { return !j.verify() }))
		counts = append(counts, fmt.Sprintf("%d of %d after a %s", complete, len(jobs), fault))
		total += complete
	}
	t.Log("complete outputs:", strings.Join(counts, ", "))
	equal(t, "some outputs are complete", total > 0, true)
}

// awaitLostLease waits until an attempt has failed without its worker's reply, or the job is done.
func (q queue) awaitLostLease(seq uint64) {
	q.t.Helper()
	eventually(q.t, func() error {
		info := q.info(seq)
		for _, failure := range info.Errors {
			if failure.Reason != "step" && failure.Reason != "nak" {
				return nil
			}
		}
		return expect(info.State, "done")
	})
}
