package main

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
)

// javaConn makes nats.go introduce itself as jnats.
type javaConn struct{ net.Conn }

func (javaConn) Dial(network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(context.Background(), network, address)
	return javaConn{conn}, err
}

func (c javaConn) Write(data []byte) (int, error) {
	_, err := c.Conn.Write(bytes.Replace(data, []byte(`"lang":"go"`), []byte(`"lang":"java"`), 1))
	return len(data), err
}

func TestOnlyAJavaWorkerGetsASCIIHeadersUnasked(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	java, err := nats.Connect(j.url, nats.SetCustomDialer(javaConn{}))
	j.must(err)
	defer java.Close()
	for _, tt := range []struct {
		worker    *nats.Conn
		key, want string
	}{
		{j.js.Conn(), "köhler", "köhler"}, {java, "=?", "=?"}, {java, "müller", "=?UTF-8?B?bcO8bGxlcg==?="},
	} {
		j.add("q.a", jsapi.HdrJobKey+":"+tt.key)
		m, err := tt.worker.RequestWithContext(j.ctx, "$JS.API.CONSUMER.MSG.NEXT.Q.workers", nil)
		j.must(err)
		if got := m.Header.Get(jsapi.HdrJobKey); got != tt.want {
			t.Errorf("the key %q arrives as %q, want %q", tt.key, got, tt.want)
		}
	}
	j.want(shell.ExitOK, "info Q", "encoded for a Java worker", "queue edit Q --consumer workers --ascii-headers")
	j.want(shell.ExitOK, "edit Q --consumer workers --ascii-headers")
}

func TestRunTimesOutOnlyTheWaitsThatItNames(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	const approval = `{"name":"approval","signals":["yes"]}`
	for _, reply := range []string{
		"+SIGNAL yes 1h", "+SIGNAL yes 1h", "+SNOOZE 1h",
		`+AWAIT {"suspend":true,"waits":[{"name":"approval","topics":["yes"],"until":4000000000000}]}`,
		`+AWAIT {"suspend":true,"waits":[` + approval + `,{"name":"sleep","until":4000000000000}]}`,
	} {
		j.add("q.a")
		_, err := j.js.Conn().RequestWithContext(j.ctx, j.take(), []byte(reply))
		j.must(err)
	}
	j.job(shell.ExitFailed, "run Q 1", `waits at "yes", which would time out`, "with --wait")
	j.job(shell.ExitOK, "run Q 1 --wait yes", "Job 1 is ready")
	j.job(shell.ExitFailed, "run Q 1 --wait yes", "is over")
	j.job(shell.ExitFailed, "run Q --all --state delayed --force", "Rescheduled 2 jobs", "skipped 2 jobs", "with --wait")
	j.job(shell.ExitFailed, "run Q --all --state delayed --wait approval --force", "Rescheduled 1 job", "skipped 1 job")
	j.job(shell.ExitOK, "info Q 2", "waits for the signal yes")
}

func TestLinesThatAreNotTheJobsAreRejected(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for input, want := range map[string]string{
		"ada\rbob\r":         "line 1 has carriage returns",
		"{}\r{}\r":           "line 1 has carriage returns",
		"title\n{}\n":        "line 1 is not valid JSON",
		"{\n  \"a\": 1\n}\n": "line 1 is not valid JSON",
		"\n[\n  1\n]\n":      "line 2 begins a JSON array",
		"[1,\n2]\n":          "line 1 begins a JSON array",
		"{'a': 1}\n":         "line 1 is not valid JSON",
	} {
		if _, got := j.pipe(shell.ExitFailed, input, "add", "Q", "a", "--lines"); !strings.Contains(got, want) {
			t.Errorf("%q: %s", input, got)
		}
	}
	j.wantSeqs("")
	_, got := j.pipe(shell.ExitFailed, strings.Repeat("{}\n", 2000)+"{\n{\n", "add", "Q", "a", "--lines")
	if !strings.Contains(got, "line 2001 is not valid JSON") {
		t.Error(got)
	}
}

func TestOnlyLinesThatAreNotUTF8GetAWarning(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for input, want := range map[string]string{
		"{}\n{\"name\":\"m\xfc\"}\n":  "line 2 is not text in UTF-8",
		"{\x00}\x00\n\x00":            "line 1 is not text in UTF-8",
		"ada\r\nbob\r\n":              "",
		"[INFO] started\n7\n":         "",
		"{\"name\":\"müller\"}\r\r\n": "",
	} {
		_, got := j.pipe(shell.ExitOK, input, "add", "Q", "a", "--lines")
		if !strings.Contains(got, want) || strings.Count(got, "Warning") != min(len(want), 1) {
			t.Errorf("%.40q: %s", input, got)
		}
	}
}

func TestEveryListSettingTakesAYAMLList(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"admin-proxy", "join", "peers", "nats-leaf-url"} {
		if got, err := parseSettings(strings.NewReader(key+": [a, b]"), []string{key}); err != nil || got[key] != "a,b" {
			t.Errorf("%s: %v, %v", key, got, err)
		}
	}
}

func TestStreamsOfAFormerAccountAreNamedAndReturn(t *testing.T) {
	t.Parallel()
	q, dir, ports := queueTest{t: t}, t.TempDir(), testenv.NewPorts(t)
	cfg := node.Config{DataDir: filepath.Join(dir, "data"), SegmentSize: 1 << 20, NATSConfig: filepath.Join(dir, "nats.conf")}
	var err error
	cfg.Listen, err = ports.Address()
	q.must(err)
	cfg.AdminListen, err = ports.Address()
	q.must(err)
	n, err := testenv.NewNode(cfg, ports)
	q.must(err)
	q.url = "nats://app:secret@" + cfg.Listen
	with := func(config string, check func(status string)) {
		q.must(os.WriteFile(cfg.NATSConfig, []byte(config), 0o600))
		q.must(n.Start(t.Context()))
		defer func() { q.must(n.Stop(t.Context())) }()
		q.must(n.WaitReady(t.Context()))
		check(wantRun(t, shell.ExitOK, []string{"cluster", "status", "--admin", cfg.AdminListen}))
	}
	const users = "users: [{user: app, password: secret}]"
	with("", func(string) { q.want(shell.ExitOK, "add Q") })
	with("accounts { APP { jetstream: enabled, "+users+" } }", func(status string) {
		q.want(shell.ExitOK, "ls", "no job queues", "holdfast cluster status")
		q.want(shell.ExitOK, "add NEW")
		if !strings.Contains(status, "streams Q, Q_DEAD, Q_HISTORY") || !strings.Contains(status, "remove the accounts block") {
			t.Error(status)
		}
	})
	with("authorization { "+users+" }", func(status string) {
		q.want(shell.ExitOK, "info Q")
		if !strings.Contains(status, "NEW_DEAD, NEW_HISTORY, because their account APP") || strings.Contains(status, "Q_DEAD") {
			t.Error(status)
		}
	})
}
