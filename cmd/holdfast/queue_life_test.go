package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/demo"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func (q queueTest) connect() (context.Context, jetstream.JetStream) {
	q.t.Helper()
	ctx, cancel := context.WithTimeout(q.t.Context(), time.Minute)
	q.t.Cleanup(cancel)
	nc, err := nats.Connect(q.url)
	q.must(err)
	q.t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	q.must(err)
	return ctx, js
}

func (q queueTest) publish(subjects ...string) {
	q.t.Helper()
	ctx, js := q.connect()
	for _, subject := range subjects {
		_, err := js.Publish(ctx, subject, []byte("job"))
		q.must(err)
	}
}

// await waits until the output of "queue info" has a text.
func (q queueTest) await(name, text string) {
	q.t.Helper()
	poll.Until(q.t, func() error {
		if out := q.want(shell.ExitOK, "info "+name); !strings.Contains(out, text) {
			return fmt.Errorf("info lacks %q: %s", text, out)
		}
		return nil
	})
}

// addDeadLetters creates the queue Q with n dead letters.
func (q queueTest) addDeadLetters(n int) {
	q.t.Helper()
	q.want(shell.ExitOK, "add Q")
	ctx, js := q.connect()
	workers, err := js.Consumer(ctx, "Q", "workers")
	q.must(err)
	for range n {
		_, err := js.Publish(ctx, "q.a", nil)
		q.must(err)
		job, err := workers.Next()
		q.must(err)
		q.must(job.Term())
	}
	q.await("Q", fmt.Sprint(n, " in Q_DEAD"))
}

// runWith runs a command in a process that setUp has changed, and returns all its output.
func (q queueTest) runWith(command string, setUp func(*natsclient.Process)) (string, error) {
	q.t.Helper()
	var out bytes.Buffer
	env := &shell.Env{Context: q.t.Context(), Stdout: &out, Stderr: &out}
	parser, err := newParser(&cli{}, env, "host", func(int) {})
	q.must(err)
	ctx, err := parser.Parse(strings.Fields("queue " + command))
	q.must(err)
	p := clientProcess(env)
	p.DefaultURL, p.FindNode = q.url, func(context.Context) (string, bool) { return "", false }
	setUp(p)
	err = ctx.Run(p)
	return out.String(), err
}

func TestQueueEditChangesOnlyTheNamedSettings(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q --retry-max 2d --rate 100/s --max-deliver -1 --max-bytes 12000000")
	q.want(shell.ExitOK, "info Q", "Attempts unlimited, ack wait 30s, retry waits from 1s to 2d", "rate 100/1s", "bytes 11 MiB",
		"0 of at most 10000", "running 10000")
	q.want(shell.ExitFailed, "add Q --schedules --ack-wait 90", "holdfast queue edit Q --consumer workers --schedules --ack-wait 1m30s")
	q.want(shell.ExitFailed, "add Q --tenant-token 2", "fixed at creation")

	q.want(shell.ExitOK, "pause Q --for 1day", "workers of Q is paused for 1d.")
	q.want(shell.ExitOK, "edit Q --schedules --ack-wait 90 --max-waiting 20000 --max-running 7 --rate unlimited --max-bytes unlimited",
		"Q --schedules false -> true", "Q_DEAD --max-bytes 12000000 -> unlimited", "workers --max-waiting 10000 -> 20000")
	q.want(shell.ExitOK, "info Q", "Schedules allowed", "ack wait 1m30s, retry waits from 1s to 2d", "at most 20000",
		"running 7, per tenant unlimited, rate unlimited", "Paused for ")
	q.want(shell.ExitOK, "edit Q --schedules --max-ack-pending 7", "already has")
	q.want(shell.ExitOK, "edit Q --atomic", "Q --atomic false -> true")
	q.want(shell.ExitOK, "info Q", "Atomic publish allowed")

	q.want(shell.ExitFailed, "edit Q --max-priority 5 --retry-base 3d", "retry_max")
	q.want(shell.ExitFailed, "edit Q --max-priority 5 --max-deliver 2 --consumer other", `no consumer "other", only workers`)
	q.want(shell.ExitOK, "add Q --max-priority 9") // neither changed a part

	q.publish("q.a", "q.a", "q.a")
	q.want(shell.ExitOK, "edit Q --max-msgs 3")
	q.want(shell.ExitOK, "edit Q --max-msgs 2", "below the 3 jobs", "Nothing is removed")
	q.want(shell.ExitOK, "info Q", "Stored 3 messages")
	q.want(shell.ExitOK, "edit Q --max-msgs 1 --force --json", `"from": "2", "to": "1"`)

	q.want(shell.ExitOK, "edit Q --dead-letter GRAVE")
	q.want(shell.ExitOK, "info Q", "0 in GRAVE")
	q.want(shell.ExitOK, "ls", "No queue uses Q_DEAD")
}

func TestQueueAddServesMoreWorkersThanJetStreamsDefaults(t *testing.T) {
	t.Parallel()
	const workers = 1100
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q")
	ctx, js := q.connect()
	nc := js.Conn()
	jobs, err := nc.SubscribeSync("worker.*")
	q.must(err)
	for i := range workers {
		q.must(nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.Q.workers", fmt.Sprint("worker.", i), []byte("1")))
	}
	q.await("Q", "1100 of at most")
	q.want(shell.ExitOK, "edit Q --max-waiting 1100")
	q.want(shell.ExitOK, "info Q", "Warning No more workers can wait")
	for range workers {
		q.must(nc.Publish("q.a", []byte("job")))
	}
	for range workers {
		if job, err := jobs.NextMsgWithContext(ctx); err != nil || string(job.Data) != "job" {
			t.Fatalf("got %v, %v, want a job", job, err)
		}
	}
}

func TestQueueAddKeepsWithinTheLimitOfRunningJobs(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "jetstream { limits { max_ack_pending: 200 } }")
	q.want(shell.ExitOK, "add Q", "running jobs 200")
	q.want(shell.ExitFailed, "add R --max-running 201", "200")
}

func TestQueuePauseStopsDeliveries(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q")
	q.want(shell.ExitOK, "pause Q", "paused until it is resumed")
	q.want(shell.ExitOK, "ls", "(paused: workers)")
	q.publish("q.a")
	ctx, js := q.connect()
	jobs, err := js.Conn().SubscribeSync("worker")
	q.must(err)
	q.must(js.Conn().PublishRequest("$JS.API.CONSUMER.MSG.NEXT.Q.workers", "worker", []byte("1")))
	q.await("Q", "1 of at most")
	q.want(shell.ExitOK, "info Q", "1 ready", "0 running", "Paused until it is resumed")
	q.want(shell.ExitOK, "resume Q --json", `"paused": false`)
	if job, err := jobs.NextMsgWithContext(ctx); err != nil || job.Subject != "q.a" {
		t.Fatalf("got %v, %v, want the job", job, err)
	}
}

func TestQueueInfoWarnsOfJobsThatOutlastTheirLease(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q --ack-wait 100ms --retry-base 1h")
	q.publish("q.a")
	ctx, js := q.connect()
	workers, err := js.Consumer(ctx, "Q", "workers")
	q.must(err)
	job, err := workers.Next()
	q.must(err)
	q.await("Q", "1 delayed")
	q.must(job.Ack())
	q.await("Q", "Warning")
	q.want(shell.ExitOK, "info Q", "PullMaxMessages(1)")
	q.want(shell.ExitOK, "ls --json", "PullMaxMessages(1)")
}

func TestQueueRedrivesSeveralSequences(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.addDeadLetters(9)
	if _, _, stderr := try(t, "queue", "dead", "Q", "--seq", "2", "--seq", "4", "--server", q.url); stderr != "" {
		t.Errorf("a repeated --seq causes a warning: %s", stderr)
	}
	q.want(shell.ExitOK, "dead Q --seq 2 --seq 4,5", "Dead letter 2", "Dead letter 4", "Dead letter 5")
	q.want(shell.ExitOK, "redrive Q --seq 3 --seq 1 --seq 2 --seq 1", "Moved 3 dead letters",
		"Dead letter 1 is now job 10. Dead letter 2 is now job 11. Dead letter 3 is now job 12.")
	q.want(shell.ExitFailed, "redrive Q --seq 1,4,77 --json", "dead letters 1, 77 were not found", `"seq": 4, "job": 13`)
	q.want(shell.ExitOK, "redrive Q --seq 5,6 --limit 1", "Moved 1 dead letter")
	q.want(shell.ExitOK, "cancel Q --dead --seq 6 -f", "Removed 1 dead letter from Q_DEAD")
	q.want(shell.ExitOK, "redrive Q", "The first is now job 15, and the last job 17.")
	q.want(shell.ExitFailed, "peek Q --seq 1,10", "Job 10", "no message 1 ")
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestQueueRemovalsNeedConfirmation(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.addDeadLetters(1)
	q.publish("q.a", "q.a", "q.b", "q.c", "q.c") // 2 to 6
	answer := func(r io.Reader) func(*natsclient.Process) { return func(p *natsclient.Process) { p.Terminal = r } }
	for _, command := range []string{"rm Q --permanent", "purge Q", "purge Q --dead", "cancel Q --seq 2", "cancel Q --filter q.b"} {
		q.want(shell.ExitFailed, command, "nothing was changed", "--force")
		for _, text := range []string{"", "\n", "no\n"} {
			if out, err := q.runWith(command, answer(strings.NewReader(text))); err == nil || !strings.Contains(out, "[y/N]") {
				t.Errorf("%s, answered with %q: %v\n%s", command, text, err, out)
			}
		}
	}
	q.want(shell.ExitOK, "info Q", "Stored 5 messages", "1 in Q_DEAD")

	q.want(shell.ExitOK, "cancel Q --seq 3 -f", "Removed 1 job from Q")
	q.want(shell.ExitFailed, "cancel Q --seq 1,3,5,99 -f", "Removed 1 job", "jobs 1, 3, 99 were not found")
	q.want(shell.ExitOK, "cancel Q --filter q.b -f --json", `"removed": 1`)
	q.want(shell.ExitFailed, "cancel Q --filter q.b -f", "no job on q.b")
	out, err := q.runWith("purge Q", answer(readerFunc(func(p []byte) (int, error) {
		q.publish("q.during")
		return copy(p, "y\n"), nil
	})))
	if err != nil || !strings.Contains(out, "purge 2 jobs of Q with any descendants. Continue") || !strings.Contains(out, "Removed 2 jobs") {
		t.Errorf("purge: %v\n%s", err, out)
	}
	q.want(shell.ExitOK, "peek Q", "q.during")
	q.want(shell.ExitOK, "purge Q --dead -f", "Removed 1 dead letter")
	q.want(shell.ExitFailed, "rm Q_DEAD -f", `its queue, "Q"`)
	q.want(shell.ExitOK, "rm Q -f --permanent", "Deleted Q and Q_DEAD")
	q.want(shell.ExitFailed, "rm Q -f", `no queue "Q"`)
}

func TestDeadLettersOutliveTheirQueue(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.addDeadLetters(2)
	ctx, js := q.connect()
	q.must(js.DeleteStream(ctx, "Q"))
	q.want(shell.ExitOK, "ls", "No queue uses Q_DEAD, which holds 2 dead letters of Q", "holdfast queue rm Q_DEAD")
	if out := q.want(shell.ExitOK, "ls --json", "No queue uses Q_DEAD"); out != "[]\n" {
		t.Errorf("the list as JSON: %q", out)
	}
	q.want(shell.ExitOK, "dead Q", "Dead letter 2")
	q.want(shell.ExitOK, "dead Q_DEAD", "Dead letter 2")
	q.want(shell.ExitFailed, "redrive Q", "holdfast queue add", "Q --dead-letter Q_DEAD")
	q.want(shell.ExitOK, "add Q --dead-letter Q_DEAD", "Q_DEAD exists")
	q.want(shell.ExitOK, "redrive Q --seq 1", "is now job 1")
	q.want(shell.ExitOK, "rm Q -f --permanent --keep-dead-letters", "Deleted Q and Q_HISTORY.")
	q.want(shell.ExitOK, "rm Q -f", "Deleted Q_DEAD.")
}

func TestQueueInfoShowsThatAPlainStreamIgnoresJobHeaders(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	ctx, js := q.connect()
	_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "P", Retention: jetstream.WorkQueuePolicy})
	q.must(err)
	if out := q.want(shell.ExitOK, "info P", "not a job queue", "stored but ignored"); strings.Contains(out, "Warning") {
		t.Errorf("a warning before any publish:\n%s", out)
	}
	_, err = js.PublishMsg(ctx, &nats.Msg{Subject: "P", Header: nats.Header{"Holdfast-Delay": {"72h"}}})
	q.must(err)
	q.want(shell.ExitOK, "info P", "Warning Ignored Holdfast-Delay on 1 publish,")
	q.want(shell.ExitOK, "info P --json", `"job_queue": false`, `"ignored_headers": [ "Holdfast-Delay" ]`)
	q.want(shell.ExitFailed, "rm P -f", "not a job queue", "nats stream")
}

func TestBannerCreatesAJobQueue(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "jetstream { domain: hub }")
	for _, steps := range [][]string{attachedSteps("hub"), demo.FirstSteps(q.url)} {
		q.want(shell.ExitOK, strings.ReplaceAll(strings.TrimPrefix(steps[1], "holdfast queue "), "'", ""), "Queue ORDERS")
		q.wantOf("job", shell.ExitOK, strings.TrimPrefix(steps[2], "holdfast job "), "is stored")
		if !strings.HasPrefix(steps[3], "holdfast work ORDERS ") {
			t.Errorf("the last step is %q", steps[3])
		}
	}
}

func TestQueueCommandsFindTheLocalNode(t *testing.T) {
	t.Parallel()
	q, n := startQueueNode(t, "")
	unused, err := testenv.NewPorts(t).Address()
	q.must(err)
	elsewhere := func(p *natsclient.Process) {
		p.DefaultURL, p.FindNode = "nats://"+unused, (&operate.Flags{Admin: n.AdminURL(), Timeout: time.Minute}).ClientURL
	}
	if out, err := q.runWith("add Q", elsewhere); err != nil || !strings.Contains(out, "Using the node on this host, at "+q.url) ||
		!strings.Contains(out, "workers --server "+q.url) {
		t.Errorf("%v\n%s", err, out)
	}
	if out, err := q.runWith("ls --server "+unused, elsewhere); err == nil {
		t.Errorf("--server was replaced:\n%s", out)
	}
}
