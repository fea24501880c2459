package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// jobTest runs "holdfast job" on the queue Q, and is its publisher and worker.
type jobTest struct {
	queueTest
	ctx context.Context //nolint:containedctx // the test's
	js  jetstream.JetStream
}

func newJobTest(q queueTest, addFlags string) jobTest {
	q.t.Helper()
	q.want(shell.ExitOK, "add Q "+addFlags)
	ctx, js := q.connect()
	return jobTest{q, ctx, js}
}

func (j jobTest) job(code int, command string, texts ...string) string {
	j.t.Helper()
	return j.wantOf("job", code, command, texts...)
}

func headersOf(fields []string) nats.Header {
	h := nats.Header{}
	for _, field := range fields {
		name, value, _ := strings.Cut(field, ":")
		h.Set(name, value)
	}
	return h
}

func (j jobTest) add(subject string, headers ...string) {
	j.t.Helper()
	_, err := j.js.PublishMsg(j.ctx, &nats.Msg{Subject: subject, Data: []byte("payload"), Header: headersOf(headers)})
	j.must(err)
}

// take returns the reply subject of the next job.
func (j jobTest) take() string {
	j.t.Helper()
	m, err := j.js.Conn().RequestWithContext(j.ctx, "$JS.API.CONSUMER.MSG.NEXT.Q.workers", nil)
	j.must(err)
	return m.Reply
}

func (j jobTest) reply(to, body string, headers ...string) {
	j.t.Helper()
	m, err := j.js.Conn().RequestMsgWithContext(j.ctx, &nats.Msg{Subject: to, Data: []byte(body), Header: headersOf(headers)})
	if j.must(err); len(m.Data) > 0 {
		j.t.Fatalf("%s: %s", body, m.Data)
	}
}

// wantSeqs checks the sequences that ls lists.
func (j jobTest) wantSeqs(flags string, want ...uint64) {
	j.t.Helper()
	var list struct{ Jobs []jsapi.JobInfo }
	j.must(json.Unmarshal([]byte(j.job(shell.ExitOK, "ls Q --json "+flags)), &list))
	var got []uint64
	for i := range list.Jobs {
		got = append(got, list.Jobs[i].Seq)
	}
	if !slices.Equal(got, want) {
		j.t.Errorf("ls %s: jobs %v, want %v", flags, got, want)
	}
}

func TestJobInfoExplainsEveryState(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--max-deliver 2 --retry-base 1h")
	const hostile = "\u009b\u202e"
	j.add("q.a", "Holdfast-Key:k", "Holdfast-Id:first", "Holdfast-Tenant:acme")
	j.add("q.a"+hostile, "Holdfast-Key:k", "Nats-Msg-Id:second", "Holdfast-Tenant:acme")
	j.job(shell.ExitOK, "info Q 1", "State ready", "No worker is running", "ID first", "Payload payload")
	j.want(shell.ExitOK, "info Q", "Oldest ready has waited")
	j.want(shell.ExitOK, "pause Q")
	j.job(shell.ExitOK, "info Q first", "paused", "holdfast queue resume Q")
	j.want(shell.ExitOK, "resume Q")

	lease := j.take()
	j.reply(lease, "+WPI 1h", "Holdfast-Progress:half"+hostile, "Holdfast-Worker:mailer-1")
	j.job(shell.ExitOK, "info Q first --tenant acme", "State running", "Worker mailer-1", `Progress half\u009b`, "Lease ends")
	j.job(shell.ExitOK, "info Q second", "State blocked", "Job 1 holds its key. That job is running: worker mailer-1")
	j.job(shell.ExitOK, "ls Q", "1 running q.a first acme k 4 1/2 worker mailer-1", "key held by job 1")
	j.job(shell.ExitFailed, "run Q 1", "Job 1 was not rescheduled")

	j.reply(lease, "-NAK smtp timeout\nat connect")
	if got := j.job(shell.ExitOK, "ls Q", "nak: smtp timeout"); strings.Contains(got, "at connect") {
		t.Errorf("the list shows a stack:\n%s", got)
	}
	j.job(shell.ExitOK, "info Q 1", "State delayed", "waits for a retry", "holdfast job run Q 1", "nak: smtp timeout")
	j.job(shell.ExitOK, "run Q first", "Job 1 is ready")
	j.reply(j.take(), "-NAK mailbox full")
	j.await("Q", "1 in Q_DEAD")
	j.job(shell.ExitOK, "info Q first", "State dead", "nak: smtp timeout", "nak: mailbox full", "queue redrive Q --seq 1")
	j.job(shell.ExitFailed, "run Q 1", "queue redrive Q --seq 1")
	j.job(5, "wait Q 1", "job 1 is dead")

	j.reply(j.take(), "+ACK sent\x1b[2J")
	j.job(shell.ExitOK, "wait Q second", "Job 2 in Q", "State done", `Result sent\x1b[2J`)
	j.job(shell.ExitOK, "info Q 2 --json", `"msg_id": "second"`, `\u009b\u202e`)
	j.job(shell.ExitFailed, "info Q 3", "has never existed")
	j.job(shell.ExitFailed, "info Q 2 --by-id", `has the ID "2"`)
	j.job(shell.ExitFailed, "info Q 2 --tenant other", "does not belong")

	j.want(shell.ExitOK, "purge Q --history --force", "Removed 2 records")
	j.job(shell.ExitOK, "info Q 1", "State dead", "nak: mailbox full", "Tenant acme")
	j.job(shell.ExitFailed, "info Q 2", "has left the queue")
	j.job(8, "wait Q 2", "has left the queue")
}

func TestJobCancelAndRunTakeSeveralJobs(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for _, tenant := range []string{"a", "b", "c", "d"} {
		j.add("q.a", "Holdfast-Delay:1h", "Holdfast-Id:same", "Holdfast-Tenant:"+tenant)
	}
	j.job(shell.ExitFailed, "cancel Q same", "several jobs have the ID", "2 (delayed, tenant b)")
	j.job(shell.ExitOK, "run Q 1,2 3", "Job 1 is ready", "Job 2 is ready", "Job 3 is ready")
	j.job(shell.ExitOK, "run Q 3 --delay 2d", "Job 3 is delayed: due in 2d")
	j.job(7, "wait Q 3 --timeout 1ms", "State delayed", "within --timeout")
	j.reply(j.take(), "+ACK")
	j.job(shell.ExitFailed, "cancel Q 1 9 2 3", "already ended as done", "9 has never existed", "Job 2 is cancelled",
		"Job 3 is cancelled", "cancelled 2 of 4 jobs")
	j.job(shell.ExitOK, "cancel Q same --tenant b --json", `"state": "cancelled"`)
	j.job(6, "wait Q 2", "was cancelled")
	j.wantSeqs("", 4)
}

func TestJobListSelectsAndCounts(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--tenant-token 2")
	for i, reply := range []string{"+ACK", "+TERM bounced", "+ACK", "+TERM spam", "+ACK"} {
		j.add("q."+[]string{"a", "b"}[i/3]+".old", fmt.Sprint("Nats-Msg-Id:m", i+1))
		j.reply(j.take(), reply)
	}
	j.await("Q", "2 in Q_DEAD")
	const many = jsapi.MaxJobListLimit + 10
	for range many {
		_, err := j.js.PublishAsync("q.a.new", nil)
		j.must(err)
	}
	<-j.js.PublishAsyncComplete()
	const last = 5 + many
	j.add("q.b.new", "Holdfast-Key:k")
	j.add("q.b.new", "Holdfast-Priority:9")
	j.job(shell.ExitOK, "cancel Q 6")

	j.wantSeqs("--state done", 5, 3, 1)
	j.wantSeqs("--state dead", 4, 2)
	j.wantSeqs("--state done,cancelled --limit 2", 6, 5)
	j.wantSeqs("--state all --tenant b", last+1, last+2, 4, 5)
	j.wantSeqs("--state all --subject q.a.old", 2, 3, 1)
	j.wantSeqs("--state dead --error SPAM", 4)
	j.wantSeqs("--state done --until 1h")
	j.wantSeqs("--id m3", 3)
	j.wantSeqs("--key k", last+1)
	j.wantSeqs("--next --limit 4", last+2, 7, last+1, 8)
	j.job(shell.ExitOK, "ls Q --limit 2", "continue with --from 9")
	j.wantSeqs("--limit 2 --from 9", 9, 10)
	j.job(shell.ExitOK, "ls Q --state all --count-by tenant", fmt.Sprint("a ", many+3, " 1 cancelled, 1 dead, 2 done, "),
		"b 4 1 dead, 1 done, 2 ready")
	j.job(shell.ExitOK, "ls Q --count-by state --state ready --scan 3", "ready 3", "Only the first 3 stored jobs were read")
	j.job(shell.ExitFailed, "info Q m0 --scan 2", "the newest 2 records")
	for flags, text := range map[string]string{
		"--state lost": "--state", "--count-by size": "--count-by", "--tenant=": "is empty", "--since soon": "not a time",
		"--reason smtp": "--error", "--next --state done": "--next", "--filter a..b": "--filter",
	} {
		j.job(shell.ExitUsage, "ls Q "+flags, text)
	}
}

func TestJobCommandsWithoutAHistory(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--no-history")
	j.add("q.a", "Nats-Msg-Id:m")
	j.job(shell.ExitOK, "info Q m", "Job 1 in Q", "Payload payload")
	j.reply(j.take(), "+ACK")
	j.job(shell.ExitFailed, "info Q 1", "has left the queue", "holdfast queue edit Q --history")
	j.job(shell.ExitOK, "ls Q --state done", "keeps no history")
}

func TestJobWaitSurvivesARestartOfTheLeader(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, 1, testcluster.Options{})
	q := queueTest{t: t}
	n := cluster.Nodes[0]
	q.url = n.URL()
	j := newJobTest(q, "")
	j.add("q.a")
	requests, err := j.js.Conn().SubscribeSync("$JS.API.JOB.INFO.Q")
	j.must(err)
	j.must(j.js.Conn().FlushWithContext(j.ctx))

	var out strings.Builder
	code := make(chan int, 1)
	go func() {
		code <- run(&shell.Env{Context: j.ctx, Stdout: &out, Stderr: &out, Args: strings.Fields("job wait Q 1 -s " + q.url)})
	}()
	for waiting := false; !waiting; {
		m, err := requests.NextMsgWithContext(j.ctx)
		j.must(err)
		waiting = strings.Contains(string(m.Data), "wait")
	}
	j.must(n.Restart(j.ctx))
	j.must(n.WaitReady(j.ctx))
	_, j.js = j.connect()
	j.reply(j.take(), "+ACK finished")
	if got := <-code; got != shell.ExitOK || !strings.Contains(out.String(), "finished") {
		t.Errorf("exit code %d:\n%s", got, &out)
	}
}

func TestResultThatIsNotStoredIsAnError(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.a")
	j.reply(j.take(), "+ACK "+strings.Repeat("1", 5_000_000))
	if got := j.job(9, "wait Q 1 --result", "job 1 is done, but its result was not stored: it has 5000000 bytes"); got != "" {
		t.Errorf("printed %q", got)
	}
	j.job(shell.ExitOK, "info Q 1", "State done", "Result not stored: it has 5000000 bytes")
}

func TestTruncatedResultIsReported(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--max-deliver 1")
	for range 3 {
		j.add("q.a")
	}
	j.reply(j.take(), `+ACK {"rows":[1,`, jsapi.HdrJobResultTruncated+":true")
	j.reply(j.take(), "+ACK {}")
	j.reply(j.take(), "+TERM "+strings.Repeat("e", 2*jsapi.MaxJobErrorBytes))
	if got := j.job(9, "wait Q 1 --result", "truncated the result to 11 bytes"); got != `{"rows":[1,` {
		t.Errorf("printed %q", got)
	}
	j.job(shell.ExitOK, "wait Q 1 --json", `"result_truncated": true`)
	j.job(shell.ExitOK, "info Q 1", "Result truncated yes")
	j.job(shell.ExitOK, "ls Q --state done", `truncated result {"rows"`, ", result {}")
	j.job(shell.ExitOK, "wait Q 2 --result", "{}")
	j.job(5, "wait Q 3", "e... (the server keeps only the first 8 KiB)")
}

func TestJobsAreSelectedByEveryReason(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.a", "Holdfast-Batch:b")
	j.add("q.a", "Holdfast-After:b")
	j.reply(j.take(), "+TERM")
	j.await("Q", "2 in Q_DEAD")
	for range 2 {
		j.add("q.a", "Holdfast-Unique:u", "Holdfast-Replace:true")
	}
	j.wantSeqs("--state all --reason dependency", 2)
	j.wantSeqs("--state all --reason replaced", 3)
	j.want(shell.ExitOK, "dead Q --reason dependency", "dependency")
	j.want(shell.ExitOK, "redrive Q --reason term", "Moved 1 dead letter")
	j.want(shell.ExitOK, "redrive Q --reason dependency", "Moved 1 dead letter")
}

func TestNumberThatIsASequenceAndAnIDIsRejected(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	for _, c := range []struct{ flags, first, second, tenant string }{
		{"", "Holdfast-Id:2", "Holdfast-Id:3", "A:a"},
		{"", "Holdfast-Id:2", "A:b", "Holdfast-Tenant:acme"},
		{"--no-history", "Nats-Msg-Id:2", "A:b", "A:a"},
	} {
		j := newJobTest(q, c.flags)
		j.add("q.a", c.first, c.tenant)
		j.add("q.a", c.second)
		for _, command := range []string{"info Q 2", "wait Q 2", "run Q 2", "finish Q 2", "cancel Q 2", "cancel Q 2,2"} {
			j.job(shell.ExitFailed, command, "2 is ambiguous", "ID of job 1", "--by-seq or --by-id")
		}
		j.wantSeqs("", 1, 2)
		j.job(shell.ExitOK, "info Q 1", "Job 1 in Q")
		j.job(shell.ExitOK, "info Q 2 --by-seq", "Job 2 in Q")
		j.job(shell.ExitUsage, "info Q 2 --by-seq --by-id")
		j.job(shell.ExitOK, "cancel Q 2 --by-id", "Job 1 is cancelled")
		if c.flags == "" { // the record still has the ID
			j.job(shell.ExitFailed, "cancel Q 2", "2 is ambiguous")
		}
		j.add("q.a", "Nats-Msg-Id:2,3")
		j.job(shell.ExitFailed, "cancel Q 2,3", "2,3 is ambiguous")
		j.job(shell.ExitOK, "cancel Q 2,3 --by-seq", "Job 2 is cancelled", "Job 3 is cancelled")
		j.want(shell.ExitOK, "rm Q --force --permanent")
	}
}

func TestJobInfoShowsStepsAndSignalEndsAWait(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	saving := func(last string) string {
		return jsapi.HdrJobCheckpoint + ":" + base64.StdEncoding.EncodeToString(
			[]byte(`{"steps":[{"name":"charge","kind":"step","value":{"payment":"p1"}},`+last+`]}`))
	}
	j.add("q.a", "Holdfast-Backoff:1h")
	j.reply(j.take(), "+SNOOZE 2h", saving(`{"name":"pause\u001b","kind":"sleep"}`))
	j.job(shell.ExitOK, "info Q 1", "It sleeps, and is due", `Step charge (done): {"payment":"p1"}`, `Step pause\x1b (sleeping)`)
	j.job(shell.ExitOK, "run Q 1")
	j.reply(j.take(), "+SIGNAL packed 3d", saving(`{"name":"packed","kind":"signal","state":"waiting"}`))
	j.job(shell.ExitOK, "info Q 1", "waits for the signal packed, and times out in", "holdfast job signal Q 1 packed", "Backoff 1h")
	j.job(shell.ExitOK, "ls Q", "waits for signal packed")
	j.job(shell.ExitOK, `signal Q 1 packed "T1"`, "Job 1 has the signal packed. It is ready")
	j.job(shell.ExitOK, `signal Q 1 packed "T1"`)
	j.job(shell.ExitFailed, "signal Q 1 packed 18", `keeps its value "\"T1\""`)

	j.reply(j.take(), "+TERM no label\nat print")
	j.await("Q", "1 in Q_DEAD")
	j.job(shell.ExitOK, "info Q 1", "Step charge", `Signal packed: "T1"`, "term: no label at print")
	j.job(shell.ExitFailed, "signal Q 1 other", "has ended as dead")
	j.want(shell.ExitOK, "redrive Q --restart")
	j.job(shell.ExitOK, "signal Q 1 packed 18", "Job 2 has the signal")
	if got := j.job(shell.ExitOK, "info Q 2", "Redriven from 1"); strings.Contains(got, "charge") {
		t.Errorf("the restarted job has steps:\n%s", got)
	}
}
