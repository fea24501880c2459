package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// workTest is a node with the queue Q, whose retries are immediate.
type workTest struct {
	queueTest
	js jetstream.JetStream
}

func startWorkTest(t *testing.T, queueFlags string) workTest {
	t.Helper()
	return addWorkQueue(startQueueTest(t, ""), queueFlags)
}

func addWorkQueue(q queueTest, queueFlags string) workTest {
	t := q.t
	t.Helper()
	w := workTest{queueTest: q}
	w.want(shell.ExitOK, "add Q --retry-base 0 "+queueFlags)
	nc, err := nats.Connect(w.url)
	w.must(err)
	t.Cleanup(nc.Close)
	w.js, err = jetstream.New(nc)
	w.must(err)
	return w
}

func (w workTest) publish(payload string, header nats.Header) {
	w.t.Helper()
	poll.Until(w.t, func(ctx context.Context) error {
		_, err := w.js.PublishMsg(ctx, &nats.Msg{Subject: "q.run", Header: header, Data: []byte(payload)})
		return err
	})
}

func (w workTest) awaitStored(stream string, want uint64) {
	w.t.Helper()
	poll.Until(w.t, func(ctx context.Context) error {
		s, err := w.js.Stream(ctx, stream)
		if err == nil && s.CachedInfo().State.Msgs != want {
			err = fmt.Errorf("%s holds %d messages, want %d", stream, s.CachedInfo().State.Msgs, want)
		}
		return err
	})
}

// workProcess is a running "holdfast work".
type workProcess struct {
	test    workTest
	signals chan os.Signal
	wait    func() int

	mu     sync.Mutex
	stderr bytes.Buffer
}

func (p *workProcess) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.Write(b)
}

func (p *workProcess) log() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stderr.String()
}

// work runs a shell script for each job.
func (w workTest) work(flags, script string, scriptArgs ...string) *workProcess {
	return w.start(flags, append([]string{"--", "sh", "-c", script}, scriptArgs...)...)
}

func (w workTest) start(flags string, more ...string) *workProcess {
	p := &workProcess{test: w, signals: make(chan os.Signal, 4)}
	args := append(strings.Fields("work Q --server "+w.url+" "+flags), more...)
	code := make(chan int, 1)
	go func() {
		code <- run(&shell.Env{Context: w.t.Context(), Signals: p.signals, Stdout: p, Stderr: p, Args: args})
	}()
	p.wait = sync.OnceValue(func() int { return <-code })
	w.t.Cleanup(func() {
		p.signals <- syscall.SIGTERM
		if p.wait(); w.t.Failed() {
			w.t.Logf("the worker printed:\n%.5000s", p.log())
		}
	})
	return p
}

func (p *workProcess) awaitLog(text string, count int) {
	p.test.t.Helper()
	poll.Until(p.test.t, func() error {
		if n := strings.Count(p.log(), text); n < count {
			return fmt.Errorf("the log has %q %d times, want %d", text, n, count)
		}
		return nil
	})
}

func (p *workProcess) stop() {
	p.test.t.Helper()
	p.signals <- syscall.SIGTERM
	if code := p.wait(); code != shell.ExitOK {
		p.test.t.Fatalf("exit code %d after SIGTERM", code)
	}
}

func TestWorkTurnsExitCodesIntoOutcomes(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.publish("flaky", nats.Header{"traceparent": {"00-1-2-01"}})
	w.publish("malformed", nil)
	w.publish("typo", nil)
	w.publish("verbose", nil)
	w.publish("untidy", nil)
	w.publish("unread\n"+strings.Repeat("x", 500_000), nil)
	p := w.work("--concurrency 3", `
		read -r job
		echo "<$job $JOB_SEQ $JOB_SUBJECT $JOB_ATTEMPT $TRACEPARENT>" >&2
		case $job.$JOB_ATTEMPT in
		flaky.1) exit 1 ;;
		flaky.2) kill -9 $$ ;;
		malformed.*) yes | head -n 3000 >&2; echo no recipient >&2; exit 65 ;;
		typo.1) echo snoze 1h >&3 ;;
		typo.2) echo snooze soon >&3 ;;
		verbose.*) head -c 5000000 /dev/zero; { printf 'progress '; yes | head -n 9000 | tr -d '\n'; } >&3 ;;
		untidy.*) sleep 600 & ;;
		esac`)
	w.awaitStored("Q", 0)
	p.stop()
	for _, text := range []string{
		"<flaky 1 q.run 3 00-1-2-01>", "<typo 3 q.run 3 >", "<unread 6 q.run 1 >",
		"failed: exit status 1", "failed: signal: killed", "failed permanently: exit status 65",
		`"snoze 1h" starts with none of`, `cannot snooze for "soon"`,
		"its result of 5000000 bytes was cut to 4194304", "its progress was cut to 512 bytes",
	} {
		if !strings.Contains(p.log(), text) {
			t.Errorf("the log lacks %q", text)
		}
	}
	if n := strings.Count(p.log(), ": done\n"); n != 5 {
		t.Errorf("%d jobs are done, want 5", n)
	}
	if info := w.job(jsapi.VerbJobInfo, 4); !info.ResultTruncated || strings.Count(p.log(), "its result") != 1 {
		t.Errorf("the verbose job's result of %d bytes needs the mark, and one warning", len(info.Result))
	}
	if info := w.job(jsapi.VerbJobInfo, 2); len(info.Errors) != 1 || !strings.HasSuffix(info.Errors[0].Text, "y\ny\nno recipient") {
		t.Errorf("the malformed job is %+v", info)
	}
	w.awaitStored("Q_DEAD", 1)
}

// The script exits with 0 on SIGTERM, which must not finish its job. Its child must get the signal too.
const patientScript = `
	trap 'wait; exit 0' TERM
	(trap 'echo "<stopped $JOB_SEQ>" >&2; exit' TERM; echo "<started $JOB_SEQ>" >&2; while :; do sleep 0.2; done) &
	wait`

func TestWorkStopsItsProcessesAfterTheGracePeriod(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "--max-deliver 1")
	w.publish("long", nil)
	for _, grace := range []string{"0s", "10ms", "1h"} {
		p := w.work("--grace "+grace, patientScript)
		p.awaitLog("<started 1>", 1)
		if grace == "1h" {
			p.signals <- os.Interrupt
			p.awaitLog("Stopping.", 1)
		}
		p.stop()
		if log := p.log(); !strings.Contains(log, "<stopped 1>") || !strings.Contains(log, "returned to the queue") {
			t.Errorf("with --grace %s, the job was not stopped", grace)
		}
		w.want(shell.ExitOK, "info Q", "1 ready")
	}
}

// job sends a JOB request.
func (w workTest) job(verb jsapi.Verb, seq int) *jsapi.JobInfo {
	w.t.Helper()
	var reply jsapi.JobInfoResponse
	poll.Until(w.t, func(ctx context.Context) error {
		m, err := w.js.Conn().RequestWithContext(ctx, jsapi.JobSubject("$JS.API", verb, "Q"), fmt.Appendf(nil, `{"seq":%d}`, seq))
		if err != nil {
			return err
		}
		return jobclient.DecodeReply(m.Data, &reply)
	})
	return reply.JobInfo
}

// Each key has a job that runs until it is stopped, and a second one behind it. Half of the first are cancelled.
func TestWorkStopsCancelledJobsBeforeTheirKeysMoveOn(t *testing.T) {
	t.Parallel()
	const keys = 10
	w := startWorkTest(t, "")
	for i := range 2 * keys {
		w.publish("", nats.Header{"Holdfast-Key": {fmt.Sprint(i % keys)}})
	}
	p := w.work("--grace 0s --concurrency 20", fmt.Sprintf(`
		[ $JOB_SEQ -gt %d ] && echo "<started $JOB_SEQ>" >&2 && exit
		trap 'sleep 0.3; echo "<stopped $JOB_SEQ>" >&2; exit 1' TERM
		echo "<started $JOB_SEQ>" >&2
		while :; do echo progress busy >&3; sleep 0.2; done`, keys))
	p.awaitLog("<started ", keys)
	for seq := 1; seq <= keys/2; seq++ {
		w.job(jsapi.VerbJobCancel, seq)
	}
	p.awaitLog(": done", keys/2)
	log := p.log()
	for seq := 1; seq <= keys; seq++ {
		stopped := strings.Index(log, fmt.Sprintf("<stopped %d>", seq))
		next := strings.Index(log, fmt.Sprintf("<started %d>", seq+keys))
		cancelled := seq <= keys/2
		outOfOrder := cancelled && (stopped < 0 || next < stopped)
		ranUnexpectedly := !cancelled && max(stopped, next) >= 0
		if outOfOrder || ranUnexpectedly {
			t.Errorf("job %d stopped at offset %d of the log, and the next job of its key started at %d", seq, stopped, next)
		}
	}
	p.stop()
	if n := strings.Count(p.log(), "<started "); n != keys+keys/2 || strings.Count(p.log(), "the job was cancelled") != keys/2 {
		t.Errorf("%d jobs were started, want %d, of which %d cancelled", n, keys+keys/2, keys/2)
	}
}

func TestWorkKillsAProcessThatIgnoresSIGTERM(t *testing.T) {
	t.Parallel()
	if os.Getenv("SOAK") != "1" {
		t.Skip("takes 10 s; set SOAK=1")
	}
	w := startWorkTest(t, "")
	w.publish("", nil)
	p := w.work("--grace 0s", `trap '' TERM; echo '<started>' >&2; sleep 3600 & wait`)
	p.awaitLog("<started>", 1)
	p.stop()
	w.want(shell.ExitOK, "info Q", "1 ready")
}

func TestWorkReportsResultsErrorsAndProgress(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.publish("", nats.Header{"Holdfast-Id": {"report-7"}})
	p := w.work("", `case $JOB_PROGRESS in
		"") echo progress page 1 >&3; echo snooze 0s >&3 ;;
		"page 1") echo progress page 2 >&3; echo disk full >&2; exit 1 ;;
		*) echo "$JOB_ID, attempt $JOB_ATTEMPT, from $JOB_PROGRESS" ;;
		esac`)
	w.awaitStored("Q", 0)
	p.stop()
	info := w.job(jsapi.VerbJobInfo, 1)
	if string(info.Result) != "report-7, attempt 2, from page 2\n" || len(info.Errors) != 1 || info.Errors[0].Text != "disk full" ||
		!strings.HasPrefix(info.Worker, "holdfast work ") {
		t.Errorf("the result is %q in %+v", info.Result, info)
	}
}

func TestWorkErrorsHaveTheCauseAndTheLastOutput(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "--max-deliver 1")
	const labels = `{"site":"$(id)"}`
	cases := []struct{ script, start, end string }{
		{"yes | head -n 3000 >&2; echo page 7 >&2; kill -9 $$", "signal: killed: y\n", "y\npage 7"},
		{"echo page 7; exit 137", "exit status 137: ", "page 7"},
		{"echo page 7 >&2; echo snoze >&3", "descriptor 3: ", ": page 7"},
		{`echo "$JOB_TENANT/$JOB_KEY" >&2; exit 1`, "acme/order-7", "acme/order-7"},
		{`echo "$JOB_LABELS" >&2; exit 1`, labels, labels},
	}
	for _, c := range cases {
		w.publish(c.script, nats.Header{"holdfast-tenant": {"acme"}, "Holdfast-Key": {"order-7"}, "Holdfast-Labels": {labels}})
	}
	w.work("", `eval "$(cat)"`)
	w.awaitStored("Q_DEAD", uint64(len(cases)))
	for i, c := range cases {
		got := w.job(jsapi.VerbJobInfo, i+1).Errors
		if len(got) != 1 || !strings.HasPrefix(got[0].Text, c.start) || !strings.HasSuffix(got[0].Text, c.end) {
			t.Errorf("%s: the errors are %+v", c.script, got)
		}
	}
}

func TestWorkPassesArgumentsUnchanged(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.publish("job", nil)
	p := w.work("", `printf '<%s>' "$0" "$@" >&2`, "--grace", "", " a, b ", "'c'", "--", "-h", "~/\xff")
	p.awaitLog(": done", 1)
	if want := "<--grace><>< a, b ><'c'><--><-h><~/\xff>"; !strings.Contains(p.log(), want) {
		t.Errorf("the log lacks %q", want)
	}
}

func TestWorkNamesWhatIsMissing(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.publish("job", nil)
	noInterpreter := filepath.Join(t.TempDir(), "script")
	w.must(os.WriteFile(noInterpreter, []byte("echo hello\n"), 0o700))
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"Q", shell.ExitUsage, "name the program to run"},
		{"Q -- no-such-program", shell.ExitUsage, `cannot run "no-such-program"`},
		{"Q --concurrency 0 -- true", shell.ExitUsage, "--concurrency"},
		{"Q --grace=-1s -- true", shell.ExitUsage, "--grace"},
		{"Q --inbox-prefix a.* -- true", shell.ExitUsage, "--inbox-prefix"},
		{"a.b -- true", shell.ExitUsage, "is not a name"},
		{"R -- true", shell.ExitFailed, `there is no queue "R"`},
		{"Q --consumer others -- true", shell.ExitFailed, `has no consumer "others"`},
		{"Q -- " + noInterpreter, shell.ExitFailed, "a script needs a first line"},
	} {
		code, _, stderr := try(t, strings.Fields("work --server "+w.url+" "+c.args)...)
		if code != c.code || !strings.Contains(stderr, c.want) {
			t.Errorf("work %s: exit code %d and %q, want %d and %q", c.args, code, stderr, c.code, c.want)
		}
	}
	w.want(shell.ExitOK, "info Q", "1 ready")
}

// The worker has the permissions of the production recipe.
func TestWorkNeedsOnlyAWorkersPermissions(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, `no_auth_user: operator
		authorization { users: [{user: operator, password: o}, {user: worker, password: w, permissions {
			publish: ["$JS.API.CONSUMER.INFO.Q.workers", "$JS.API.CONSUMER.MSG.NEXT.Q.workers", "$JS.ACK.Q.workers.>"]
			subscribe: ["_INBOX_worker.>"]
		}}]}`)
	w := addWorkQueue(q, "")
	w.publish("job", nil)
	denied := w.work("--user worker --password w", "true")
	if code := denied.wait(); code != shell.ExitFailed || !strings.Contains(denied.log(), "--inbox-prefix") {
		t.Errorf("exit code %d with the wrong inbox", code)
	}
	p := w.work("--user worker --password w --inbox-prefix _INBOX_worker", "echo result")
	w.awaitStored("Q", 0)
	p.stop()
}

func TestWorkGivesEveryJobAnIDThatSurvivesRetriesAndRedrives(t *testing.T) {
	t.Parallel()
	w := addWorkQueue(startQueueTest(t, ""), "--max-deliver 2 --retry-base 0")
	w.publish("job", nil)
	ids := filepath.Join(t.TempDir(), "ids")
	p := w.work("", `echo "$JOB_ID" >> '`+ids+`'; test $(wc -l < '`+ids+`') = 3`)
	w.await("Q", "1 in Q_DEAD")
	w.want(shell.ExitOK, "redrive Q")
	w.awaitStored("Q", 0)
	p.stop()
	text, err := os.ReadFile(ids)
	id, _, _ := strings.Cut(string(text), "\n")
	if err != nil || !strings.HasPrefix(id, "job-1-") || string(text) != strings.Repeat(id+"\n", 3) {
		t.Errorf("the IDs are %q, %v", text, err)
	}
}

func TestWorkKeepsACheckpointAndWaitsForASignal(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.publish("order", nil)
	p := w.work("", `case $JOB_CHECKPOINT in
		"") printf 'checkpoint %060000d\nsync\n' 0 >&3; read -r answer <&4; echo "<charged, $answer>" >&2; exit 65 ;;
		0*) echo "<resumed with ${#JOB_CHECKPOINT}>" >&2; printf 'await packed 1h\ncheckpoint waiting\n' >&3 ;;
		waiting) echo signal other >&3; read -r other <&4; echo signal packed >&3; read -r packed <&4
			echo "<$other, $packed, attempt $JOB_ATTEMPT>" >&2; printf 'snooze 0s\ncheckpoint slept\n' >&3 ;;
		slept) printf 'await packed\ncheckpoint last\n' >&3 ;;
		last) echo "<finished>" >&2 ;;
		esac`)
	p.awaitLog("<charged, saved>", 1)
	w.awaitStored("Q_DEAD", 1)
	w.want(shell.ExitOK, "redrive Q")
	p.awaitLog("<resumed with 60000>", 1)
	p.awaitLog("waiting for the signal packed", 1)
	w.wantOf("job", shell.ExitOK, "signal Q 1 packed T1")
	p.awaitLog("<none, value T1, attempt 1>", 1)
	p.awaitLog("<finished>", 1)
	w.awaitStored("Q", 0)
	w.wantOf("job", shell.ExitOK, "info Q 2", "State done", "Checkpoint last")
}
