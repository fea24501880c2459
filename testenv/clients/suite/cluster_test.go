package suite

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// patience ends a wait that hangs.
const patience = 2 * time.Minute

var (
	binary = cmp.Or(os.Getenv("HOLDFAST"), root+"/bin/holdfast")
	soak   = os.Getenv("SOAK") == "1"
	// shared is one node with default settings, for the scenarios that inject no fault.
	shared *process.Cluster
)

func TestMain(m *testing.M) {
	if err := setUp(m.Run); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func setUp(runTests func() int) error {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "holdfast-suite")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	goProgram := filepath.Join(dir, "program")
	languages = selectLanguages(goProgram)
	if len(languages) == 0 {
		return fmt.Errorf("LANGUAGES=%s selects no language; see program_test.go", os.Getenv("LANGUAGES"))
	}
	if languages[0].name == "go" {
		if out, err := exec.CommandContext(ctx, "go", "build", "-o", goProgram, "../programs/go").CombinedOutput(); err != nil {
			return fmt.Errorf("building the Go program: %w\n%s", err, out)
		}
	}
	shared, err = process.New(process.Config{Bin: binary, Dir: dir, Nodes: 1})
	if err != nil {
		return err
	}
	defer shared.Close()
	if err := processtest.Boot(ctx, shared); err != nil {
		return err
	}
	if runTests() != 0 {
		fmt.Fprintf(os.Stderr, "log of the shared node:\n%s\n", shared.Nodes[0].Events(20))
	}
	return nil
}

func startCluster(t *testing.T, nodes int, flags ...string) *process.Cluster {
	t.Helper()
	return processtest.Start(t, process.Config{Bin: binary, Nodes: nodes, Args: flags})
}

// leaderOf returns the node that leads the queues.
func leaderOf(t *testing.T, c *process.Cluster) *process.Node {
	t.Helper()
	const streamGroup = 1
	leader, err := c.Leader(bounded(t), streamGroup)
	check(t, err)
	return leader
}

// followerOf returns a running node that does not lead the queues.
func followerOf(t *testing.T, c *process.Cluster) *process.Node {
	t.Helper()
	leader := leaderOf(t, c)
	return c.Nodes[slices.IndexFunc(c.Nodes, func(n *process.Node) bool { return n != leader && n.Running() })]
}

// freeze stops a child process. The signal alone would leave its threads running for a moment.
func freeze(t *testing.T, pid int) {
	t.Helper()
	check(t, syscall.Kill(pid, syscall.SIGSTOP))
	var status syscall.WaitStatus
	_, err := syscall.Wait4(pid, &status, syscall.WUNTRACED, nil)
	check(t, err)
	equal(t, "the process has stopped", status.Stopped(), true)
}

// A queue is a name that no other scenario uses, and an operator's view of it that depends on no library.
type queue struct {
	t    *testing.T
	name string
	url  string
	nc   *nats.Conn
}

var queues atomic.Int64

func newQueue(t *testing.T) queue {
	t.Helper()
	return newQueueOn(t, shared)
}

func newQueueOn(t *testing.T, c *process.Cluster) queue {
	t.Helper()
	return newQueueAt(t, c.URLs())
}

func newQueueAt(t *testing.T, url string, options ...nats.Option) queue {
	t.Helper()
	nc, err := nats.Connect(url, append(options, nats.MaxReconnects(-1), nats.Timeout(patience))...)
	check(t, err)
	t.Cleanup(nc.Close)
	return queue{t: t, name: fmt.Sprintf("Q%d", queues.Add(1)), url: url, nc: nc}
}

// holdfast runs a command such as "queue add" for the queue.
func (q queue) holdfast(command string, args ...string) string {
	q.t.Helper()
	cmd := exec.CommandContext(bounded(q.t), binary, slices.Concat(strings.Fields(command), []string{q.name}, args)...)
	cmd.Env = []string{"NATS_URL=" + q.url}
	out, err := cmd.CombinedOutput()
	if err != nil {
		q.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// request repeats a request that changes nothing until a leader has answered it.
func (q queue) request(subject, body string) (reply []byte) {
	q.t.Helper()
	eventually(q.t, func() error {
		m, err := q.nc.Request(subject, []byte(body), 5*time.Second)
		if err != nil {
			return err
		}
		reply = m.Data
		if decode[object](q.t, reply)["error"] != nil {
			return fmt.Errorf("%s %s: %s", subject, body, reply)
		}
		return nil
	})
	return reply
}

// jobInfo has the fields of the server's job info that the scenarios check.
type jobInfo struct {
	Subject, State, ID, Key, Tenant, Reason, Progress, Consumer string
	Backoff, Timeout                                            string
	Priority, Attempts                                          int
	MaxAttempts                                                 int    `json:"max_attempts"`
	OnFailure                                                   string `json:"on_failure"`
	HeldBy                                                      string `json:"held_by"`
	PutOff                                                      string `json:"put_off"`
	WaitingForSignal                                            string `json:"waiting_for_signal"`
	DeadSeq                                                     uint64 `json:"dead_seq"`
	Published, Due                                              time.Time
	Batches, After                                              []string
	Data, Checkpoint                                            []byte
	Errors                                                      []struct{ Reason, Text string }
}

func (q queue) info(seq uint64) jobInfo {
	q.t.Helper()
	return decode[jobInfo](q.t, q.request("$JS.API.JOB.INFO."+q.name, fmt.Sprintf(`{"seq":%d}`, seq)))
}

// await waits until a job has one of the states.
func (q queue) await(seq uint64, states ...string) (info jobInfo) {
	q.t.Helper()
	eventually(q.t, func() error {
		info = q.info(seq)
		if !slices.Contains(states, info.State) {
			return fmt.Errorf("job %d of %s is %s, want %v", seq, q.name, info.State, states)
		}
		return nil
	})
	return info
}

type streamState struct {
	Messages uint64
	LastSeq  uint64 `json:"last_seq"`
}

// state returns that of the queue's stream, or with a suffix that of its dead letters or history.
func (q queue) state(suffix string) streamState {
	q.t.Helper()
	return decode[struct{ State streamState }](q.t, q.request("$JS.API.STREAM.INFO."+q.name+suffix, "")).State
}

// awaitDone waits until the queue is empty, and requires that so many jobs have ended, all of them done.
func (q queue) awaitDone(jobs uint64) {
	q.t.Helper()
	within(q.t, time.Now(), patience, func() error { return expect(q.state("").Messages, 0) })
	if q.state("_DEAD").Messages > 0 {
		q.t.Fatal(q.holdfast("queue dead", "--limit", "1"))
	}
	equal(q.t, "records", q.state("_HISTORY").Messages, jobs)
}

// redrive waits for a number of dead letters, and redrives them.
func (q queue) redrive(letters uint64) {
	q.t.Helper()
	eventually(q.t, func() error { return expect(q.state("_DEAD").Messages, letters) })
	q.holdfast("queue redrive")
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func eventually(t *testing.T, condition func() error) {
	t.Helper()
	check(t, process.Until(bounded(t), condition))
}

// slowPoll is the pause between the checks of a long wait.
const slowPoll = 250 * time.Millisecond

// within requires that a condition holds at most limit after since.
func within(t *testing.T, since time.Time, limit time.Duration, condition func() error) {
	t.Helper()
	for ; ; <-time.After(slowPoll) {
		late := time.Since(since) > limit // before the check, so that a delay of this process fails nothing
		if err := condition(); err == nil {
			return
		} else if late {
			t.Fatalf("after %v: %v", limit, err)
		}
	}
}

// beyond returns a period that outlasts a limit of the libraries. Without SOAK=1 it returns a few seconds.
func beyond(limit time.Duration) time.Duration {
	if soak {
		return limit + 2*time.Second
	}
	return 4 * time.Second
}

// throughout requires that a condition holds for a period.
func throughout(t *testing.T, period time.Duration, condition func() error) {
	t.Helper()
	for since := time.Now(); time.Since(since) < period; <-time.After(time.Second) {
		check(t, condition())
	}
}

// match looks for a regular expression, in any case.
func match(what, text, pattern string) error {
	if !regexp.MustCompile("(?i)" + pattern).MatchString(text) {
		return fmt.Errorf("%s does not match %q: %.1000q", what, pattern, text)
	}
	return nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect[T comparable](got, want T) error {
	if got != want {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return nil
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if err := expect(got, want); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Fatalf("%q is missing from %.2000q", part, text)
		}
	}
}
