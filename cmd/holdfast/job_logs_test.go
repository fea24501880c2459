package main

import (
	"encoding/base64"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func outputHeader(text string) []string {
	return []string{"X-Holdfast-Output", base64.StdEncoding.EncodeToString([]byte(text))}
}

var logTime = regexp.MustCompile(`(?m)^\d{4}-\S+ `)

// wantLogs compares what "job logs" prints, without the times.
func (w workTest) wantLogs(args, want string) {
	w.t.Helper()
	code, out, errs := try(w.t, strings.Fields("job logs --server "+w.url+" "+args)...)
	if got := logTime.ReplaceAllString(out+errs, ""); code != shell.ExitOK || got != want {
		w.t.Fatalf("%s exited with %d and printed\n%.2000s\nwant\n%.2000s", args, code, got, want)
	}
}

func TestJobLogs(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.want(shell.ExitOK, "add SHOP --ack-wait 1h")
	shop := shopClient{newBackupClient(t.Context(), t, w.url)}
	shop.send("shop.chat", "", `"seq":1`, "Holdfast-Id", "chat")
	job := shop.take("workers", "chat", "")
	follower, code := &workProcess{test: w}, make(chan int, 1)
	go func() {
		args := strings.Fields("job logs SHOP chat --follow --topic token --server " + w.url)
		code <- run(&shell.Env{Context: t.Context(), Stdout: follower, Stderr: follower, Args: args})
	}()
	shop.send(job, "+WPI", "", outputHeader(`{"lines":[{"topic":"token","step":"a","value":"Hel"}]}`)...)
	follower.awaitLog("Hel", 1)
	shop.send(job, "+ACK", "", outputHeader(`{"at":1,"keep":["a"],"lines":[{"type":"void","step":"a"},
		{"topic":"log","level":"warn","step":"\u0007","value":"\u001b[2J\r\u009b\n-- fake"},
		{"topic":"token","step":"a","value":"Hello"},{"topic":"n\u202e","value":{"<":9007199254740993}}]}`)...)
	const followed = "token (a): Hel\n-- The values of the last try of step a no longer count.\ntoken (a): Hello\nJob 1 is done.\n"
	if got := <-code; got != shell.ExitOK || follower.log() != followed {
		t.Errorf("--follow exited with %d and printed\n%s", got, follower.log())
	}
	w.wantLogs("SHOP 1", `warn  attempt 1 (\a): \x1b[2J\r\u009b
    -- fake
token (a): Hello
n\u202e: {"<":9007199254740993}
`)
	w.wantLogs("SHOP 1 --topic other", "Job 1 has no lines of these topics.\n")
	for args, want := range map[string]string{"logs --json": `"value": "Hello"`, "info": "holdfast job logs SHOP 1"} {
		if out := wantRun(t, shell.ExitOK, strings.Fields("job "+args+" SHOP 1 --server "+w.url)); !strings.Contains(out, want) {
			t.Errorf("job %s printed\n%s", args, out)
		}
	}
	w.want(shell.ExitOK, "info SHOP", "Output of jobs")

	long := "x" + strings.Repeat("é", 5000)
	w.work("--log-stderr", `[ $JOB_ATTEMPT = 1 ] && { echo "$0" >&2; printf failed >&2; exit 1; }; seq 4000 >&2`, long)
	w.publish("", nil)
	want := "info  attempt 1: " + long[:8191] + "\ninfo  attempt 1: " + long[8191:] + "\ninfo  attempt 1: failed\n"
	var second strings.Builder
	for i := range 4000 {
		second.WriteString("info  attempt 2: " + strconv.Itoa(i+1) + "\n")
	}
	w.wantLogs("Q 1 --follow", want+second.String()+"Job 1 is done.\n")
}

func TestWorkMasksSecretsBeforeItTruncates(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.work(`--log-stderr --secret-pattern sk_\w{1,9}`, `[ $JOB_ATTEMPT = 2 ] || { echo "$0" >&2; exit 1; }`,
		"sk_hunter2 /?token="+strings.Repeat("hunter2", 2000)+"&order=17")
	w.publish("", nil)
	const masked = "*** /?token=***&order=17"
	w.wantLogs("Q 1 --follow", "info  attempt 1: "+masked+"\nJob 1 is done.\n")
	if info := wantRun(t, shell.ExitOK, strings.Fields("job info Q 1 --server "+w.url)); !strings.Contains(info, masked) {
		t.Errorf("job info printed\n%s", info)
	}
}
