package main

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

// pipe runs "holdfast job" with a standard input and exact arguments. It returns the standard output and error.
func (j jobTest) pipe(code int, stdin string, args ...string) (stdout, stderr string) {
	j.t.Helper()
	var out, errs bytes.Buffer
	got := run(&shell.Env{
		Context: j.ctx, Stdin: strings.NewReader(stdin), Stdout: &out, Stderr: &errs,
		Args: slices.Concat([]string{"-s", j.url, "job"}, args),
	})
	if got != code {
		j.t.Errorf("%.100q: exit code %d, want %d: %s%s", args, got, code, &out, &errs)
	}
	return out.String(), errs.String()
}

func (j jobTest) wantStored(seq uint64, subject, payload string) nats.Header {
	j.t.Helper()
	stream, err := j.js.Stream(j.ctx, "Q")
	j.must(err)
	m, err := stream.GetMsg(j.ctx, seq)
	j.must(err)
	if m.Subject != subject || string(m.Data) != payload {
		j.t.Errorf("job %d is %s %.100q, want %s %.100q", seq, m.Subject, m.Data, subject, payload)
	}
	return m.Header
}

func TestJobAddKeepsEveryByte(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for i, payload := range []string{`"quoted"`, " {{Count}}, caf\xe9\n", ""} {
		j.pipe(shell.ExitOK, "not read", "add", "Q", "send", payload)
		j.wantStored(uint64(2*i+1), "q.send", payload)
		j.pipe(shell.ExitOK, payload, "add", "Q")
		j.wantStored(uint64(2*i+2), "q.default", payload)
	}
	j.job(shell.ExitOK, `add Q --subject q.a.b {"a":1}`)
	j.wantStored(7, "q.a.b", `{"a":1}`)
	j.pipe(shell.ExitUsage, "", "finish", "Q", "1", "--result", strings.Repeat("1", jsapi.MaxJobValue+1))
	j.pipe(shell.ExitOK, "", "finish", "Q", "1", "--result", `"yes"`)
	j.job(shell.ExitFailed, "finish Q 1 --result 2", "--replace replaces that")
	j.job(shell.ExitOK, "finish Q 1 --result 2 --replace", "has the new result")
	j.job(shell.ExitOK, "info Q 1", "done (finished by hand)", "Result 2")
	j.pipe(shell.ExitOK, "", "finish", "Q", "1", "--replace", "--result", `"yes"`)
	if result, _ := j.pipe(shell.ExitOK, "", "wait", "Q", "1", "--result"); result != `"yes"` {
		t.Errorf("the result is %s", result)
	}
}

func TestJobAddReadsNumbersWithLeadingZeros(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--max-priority 09")
	j.job(shell.ExitOK, "add Q a x --priority 08 --max-attempts 010", "Job 1 is stored.")
	j.job(shell.ExitOK, "info Q 01 --json", `"priority": 8`, `"max_attempts": 10`)
	j.job(shell.ExitFailed, "add Q a x --priority 010", "Holdfast-Priority")
}

func TestJobAddWithAMessage(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--max-attempts 3")
	j.job(shell.ExitOK, "add Q digest {} --unique ada --id one --message alerts -1", "Job 1 has got the message.")
	j.job(shell.ExitOK, "add Q digest {} --unique ada --id one --message alerts -1", "Nothing was stored, because job 1")
	j.pipe(shell.ExitOK, "", "add", "Q", "--message", "alerts", "{\n}", "digest", "{}", "--unique", "ada")
	j.job(shell.ExitOK, "info Q 1 --json", `"alerts": 2`)
	j.job(shell.ExitUsage, "add Q digest {} --message alerts 1", "needs --unique")
	j.job(shell.ExitUsage, "add Q digest {} --message alerts --unique ada", "needs JSON")
	j.job(shell.ExitUsage, "add Q digest {} --unique ada --message alerts", "needs JSON")
	j.job(shell.ExitUsage, "add Q digest {} --unique ada --message a 1 --message b 2", "one message")
	j.job(shell.ExitFailed, "add Q digest {} --unique ada --message alerts 1 --ttl 1h", "not stored", "drop its messages")
}

func TestJobAddOptions(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--max-attempts 3")
	j.job(shell.ExitOK, "add Q a x --delay 5min --priority high --id one --reuse-id --debounce d --max-delay 1h --key k "+
		"--tenant acme --max-attempts 2 --backoff 2s --backoff-max 1m --timeout 1m --ttl 1d --batch b,c -H Trace:7",
		"Job 1 is stored.")
	want := headersOf(strings.Fields(`Holdfast-Delay:5m0s Holdfast-Priority:7 Holdfast-Id:one Holdfast-Reuse-Id:true
		Holdfast-Unique:d Holdfast-Replace:true Holdfast-Max-Delay:1h0m0s Holdfast-Key:k Holdfast-Tenant:acme Trace:7
		Holdfast-Max-Attempts:2 Holdfast-Backoff:2s,1m0s Holdfast-Timeout:1m0s Nats-TTL:24h0m0s Holdfast-Batch:b,c`))
	if diff := cmp.Diff(want, j.wantStored(1, "q.a", "x")); diff != "" {
		t.Error(diff)
	}
	j.job(shell.ExitOK, "add Q a x --id one --tenant acme --json", `"seq": 1`, `"duplicate": true`)
	j.job(shell.ExitOK, "add Q a x --after b --on-failure run --tenant acme --delay forever --unique u", "Job 2 is stored.")
	j.job(shell.ExitOK, "info Q 2 --json", `"forever": true`, `"on_failure": "run"`)

	j.job(shell.ExitFailed, "add Q a x --priority 10", "not stored", "Holdfast-Priority")
	j.job(shell.ExitFailed, "add Q --subject other.a x", "matches q.>")
	j.job(shell.ExitFailed, "add MISSING a x", "holdfast queue add MISSING")
	j.job(shell.ExitUsage, `add Q {"a":1}`, "not the name of a task")
	j.job(shell.ExitUsage, "add Q a --lines --id one", "name one job")
	j.pipe(shell.ExitUsage, "", "add", "Q", "a", "x", "--key", "k\r\nHoldfast-Priority: 9")
	if _, text := j.pipe(shell.ExitFailed, strings.Repeat("x", 9<<20), "add", "Q"); !strings.Contains(text, "max_payload") {
		t.Error(text)
	}
	j.wantSeqs("", 1, 2)

	j.want(shell.ExitOK, "create T --tenant-token 2 --no-history")
	j.job(shell.ExitFailed, "add T a x", "give --tenant")
	j.job(shell.ExitFailed, "add T a x --tenant acme --wait", "nothing was stored", "--history")
	j.job(shell.ExitOK, "add T a x --tenant acme", "Job 1 is stored.")
	j.job(shell.ExitOK, "list T", "t.acme.a")
	j.want(shell.ExitOK, "delete T --force --permanent")
}

func TestJobAddLines(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--max-msgs 2504")
	var lines strings.Builder
	for i := range 2500 {
		fmt.Fprintln(&lines, i+1)
	}
	large := strings.Repeat("x", 600<<10)
	lines.WriteString("\n" + large + "\r\n" + large)
	if out, _ := j.pipe(shell.ExitOK, lines.String(), "add", "Q", "a", "--lines"); out != "Enqueued 2502 jobs.\n" {
		t.Error(out)
	}
	j.wantStored(1001, "q.a", "1001")
	j.wantStored(2501, "q.a", large)
	j.wantStored(2502, "q.a", large)

	for _, tc := range [][3]string{
		{"fits\n" + strings.Repeat(large, 14) + "\nnot read\n", "Enqueued 1 job.\n", "stopped at line 2, which exceeds"},
		{"fits\n\nthe queue is full\n", "Enqueued 1 job.\n", "Line 3 was not stored"},
		{"[\n  {},\n  {}\n]\n", "Enqueued 0 jobs.\n", "jq -c '.[]'"},
	} {
		if out, text := j.pipe(shell.ExitFailed, tc[0], "add", "Q", "a", "--lines"); out != tc[1] ||
			!strings.Contains(text, tc[2]) {
			t.Errorf("%s%swant %q", out, text, tc[1:])
		}
	}
}

func TestJobAddWaitsForTheResult(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for reply, want := range map[string]struct {
		code           int
		stdout, stderr string
	}{
		`+ACK "sent"`:        {shell.ExitOK, `"sent"`, "is stored"},
		"+TERM no recipient": {5, "", "is dead: no recipient"},
	} {
		outputs := make(chan [2]string)
		go func() {
			stdout, stderr := j.pipe(want.code, "", "add", "Q", "a", "x", "--wait")
			outputs <- [2]string{stdout, stderr}
		}()
		j.reply(j.take(), reply)
		if got := <-outputs; got[0] != want.stdout || !strings.Contains(got[1], want.stderr) {
			t.Errorf("after %s: %q", reply, got)
		}
	}
	j.job(7, "add Q a x --wait-timeout 1ms", "within --wait-timeout")
}

// The test's own responder forwards each message to the queue, and loses the first reply as a leader change would.
func TestJobAddStoresARetriedJobOnce(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, `mappings { "q.lossy": "relay" }`), "")
	var tries atomic.Int32
	nc := j.js.Conn()
	_, err := nc.Subscribe("relay", func(m *nats.Msg) {
		reply, err := nc.RequestMsgWithContext(j.ctx, &nats.Msg{Subject: "q.a", Header: m.Header, Data: m.Data})
		if err == nil {
			if tries.Add(1) == 1 {
				reply.Data = []byte(`{"error":{"code":503,"err_code":10008,"description":"no leader"}}`)
			}
			err = m.Respond(reply.Data)
		}
		if err != nil {
			t.Error(err)
		}
	})
	j.must(err)
	j.must(nc.Flush())
	j.job(shell.ExitOK, "add Q lossy x", "Job 1 is stored.")
	if j.wantSeqs("", 1); tries.Load() != 2 {
		t.Errorf("%d tries, want 2", tries.Load())
	}
}

func TestJobAddReadsFilesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	const job = `{"to":"müller"}`
	seq := uint64(0)
	for _, form := range []string{"BOM and CRLF", "UTF-16"} {
		j.pipe(shell.ExitOK, savedForms(job + "\n \t\n2\n")[form], "add", "Q", "a", "--lines")
		j.pipe(shell.ExitOK, savedForms(job)[form], "add", "Q", "a")
		table := savedForms("a,b\n")[form]
		j.pipe(shell.ExitOK, table, "add", "Q", "a")
		for _, payload := range []string{job, "2", job, table} {
			seq++
			j.wantStored(seq, "q.a", payload)
		}
	}
}

func TestCommandsNameMistakesInNamesAndPatterns(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--tenant-token 2")
	j.job(shell.ExitFailed, "add Q billing.run x", "give --tenant")
	j.job(shell.ExitUsage, "add Q "+strings.Repeat("a", 256)+" x --tenant acme", "at most 255")
	j.job(shell.ExitUsage, "add Q a x --at 2027-01-02T08:00", "no time zone", "2027-01-02T08:00:00Z")
	for group, command := range map[string]string{"job": "add q a x", "queue": "add q", "work": "q cat", "schedule": "add q a @daily"} {
		j.wantOf(group, shell.ExitFailed, command, `differs only in case from "Q"`)
	}
	j.wantSeqs("")
	code, _, text := try(t, "schedule", "add", "Q", "billing.run", "*/90 * * * *", "-s", j.url)
	if code != shell.ExitFailed || !strings.Contains(text, "ambiguous") {
		t.Errorf("exit code %d: %s", code, text)
	}
	code, _, text = try(t, "schedule", "add", "Q", "billing.run", "@every 90m", "-s", j.url)
	if code != shell.ExitOK || !strings.Contains(text, `the tenant "billing"`) {
		t.Errorf("exit code %d: %s", code, text)
	}
}

func TestJobAddSplitsMessagesThatANodeRejectsAsTooLarge(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, `mappings { "q.narrow": "relay" }`), "")
	nc := j.js.Conn()
	_, err := nc.Subscribe("relay", func(m *nats.Msg) {
		if len(m.Data) > 20_000 {
			_ = m.Respond([]byte(`{"error":{"code":400,"err_code":10054,"description":"too large for the uplink"}}`))
		} else {
			_ = nc.PublishMsg(&nats.Msg{Subject: "q.a", Reply: m.Reply, Header: m.Header, Data: m.Data})
		}
	})
	j.must(err)
	j.must(nc.Flush())
	lines := strings.Repeat(strings.Repeat("x", 4000)+"\n", 50) + strings.Repeat("x", 30_000) + "\n"
	out, text := j.pipe(shell.ExitFailed, lines, "add", "Q", "narrow", "--lines")
	if out != "Enqueued 50 jobs.\n" || !strings.Contains(text, "Line 51 was not stored") {
		t.Error(out, text)
	}
	j.wantStored(50, "q.a", lines[:4000])
}

// onRead is an empty input that calls a function when the command has opened its queue.
type onRead func()

func (f onRead) Read([]byte) (int, error) { f(); return 0, io.EOF }

func TestJobAddOverABadLink(t *testing.T) {
	t.Parallel()
	const size = 600 << 10
	for name, fault := range map[string]func(*proxy.Proxy){
		"slower than the timeout of a reply": func(p *proxy.Proxy) { p.Limit(size/7, 0) },
		"dropped silently":                   func(p *proxy.Proxy) { p.DropSilently() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newJobTest(startQueueTest(t, ""), "")
			link := proxy.Start(t, strings.TrimPrefix(j.url, "nats://"))
			lines := strings.NewReader("first\n" + strings.Repeat("x", size) + "\n")
			var log bytes.Buffer
			code := run(&shell.Env{
				Context: j.ctx, Stdin: io.MultiReader(onRead(func() { fault(link) }), lines), Stdout: &log, Stderr: &log,
				Args: strings.Fields("job add Q a --lines --enqueue-timeout 1m -s " + link.Addr()),
			})
			if up, _ := link.Bytes(); code != shell.ExitOK || up > size*3/2 {
				t.Errorf("exit code %d after %d bytes: %s", code, up, &log)
			}
			j.wantSeqs("", 1, 2)
			link.Close()
			j.url = link.Addr()
			j.job(shell.ExitFailed, "add Q a x", "not stored", link.Addr()+": connect: connection refused")
		})
	}
}

func TestADashStandsForStandardInput(t *testing.T) {
	t.Parallel()
	const text = `{"to":"müller"}`
	parse := func(args, stdin string) (*cli, error) {
		c := new(cli)
		parser := value(newParser(c, &shell.Env{Stdin: strings.NewReader(stdin)}, "host", func(int) {}))(t)
		_, err := parser.Parse(strings.Fields(args))
		return c, err
	}
	for _, args := range []string{
		"job signal Q 1 name -", "job send Q 1 topic -", "job answer Q ask -", "job finish Q 1 --result -",
		"schedule add Q name @daily -",
	} {
		if c, err := parse(args, savedForms(text)["UTF-16"]); err != nil || !strings.Contains(fmt.Sprint(c.Job, c.Schedule), text) {
			t.Errorf("%s has not read standard input: %v", args, err)
		}
		for want, stdin := range map[string]string{"is empty": "", "more than": strings.Repeat("1", jsapi.MaxJobValue+1)} {
			if _, err := parse(args, stdin); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", args, err, want)
			}
		}
	}
}
