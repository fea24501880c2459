package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestImageDefaultsSurviveFlagsAndYieldToSettings(t *testing.T) {
	for name, value := range variables(deployFile(t, "Dockerfile")) {
		t.Setenv(name, value)
	}
	check := func(code int, flag string, want ...string) string {
		t.Helper()
		return wantRun(t, code, []string{"serve", "--check-config", "--data-dir", t.TempDir(), flag}, want...)
	}
	check(shell.ExitUsage, "--memory=512MiB", "HOLDFAST_CLIENT_TOKEN", "--allow-anonymous")
	check(shell.ExitOK, "--allow-anonymous", "\nlisten: 0.0.0.0:4222")
	t.Setenv("HOLDFAST_CLIENT_TOKEN", secret.New())
	check(shell.ExitOK, "--memory=512MiB", "node-id: n1\n", "\nlisten: 0.0.0.0:4222", "admin-listen: 127.0.0.1:8222")
	check(shell.ExitOK, "--bind=127.0.0.2", "\nlisten: 127.0.0.2:4222")
	t.Setenv(operate.TokenVariable, "short")
	check(shell.ExitUsage, "--memory=512MiB", "HOLDFAST_ADMIN_TOKEN")
	token := secret.New()
	t.Setenv(operate.TokenVariable, token)
	if out := check(shell.ExitOK, "--memory=512MiB", "admin-listen: 0.0.0.0:8222"); strings.Contains(out, token) {
		t.Errorf("the token is printed:\n%s", out)
	}
	file := writeSettings(t, t.TempDir(), "holdfast.yaml", "node-id: a\nlisten: 4300\nadmin-listen: 127.0.0.1:8222\n")
	check(shell.ExitOK, "--config="+file, "node-id: a\n", "\nlisten: 0.0.0.0:4300", "admin-listen: 127.0.0.1:8222")
}

func TestCommandsWorkInTheEnvironmentOfANodeWithTLS(t *testing.T) {
	cert, key := writeCertificate(t, t.TempDir())
	token := secret.New()
	c := testcluster.Start(t, 1, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.AdminTLSCert, cfg.AdminTLSKey, cfg.AdminToken = cert, key, token
	}})
	// The certificate lacks this name.
	admin := "--admin=" + strings.Replace(c.Get("n1").Config().AdminListen, "127.0.0.1", "localhost", 1)
	members := []string{"cluster", "members", admin}
	wantRun(t, shell.ExitOK, []string{"health", "caught-up", "--timeout=1m", admin}, "ok")
	t.Setenv("HOLDFAST_ADMIN_TLS_CERT", cert)
	wantRun(t, shell.ExitFailed, members, "no valid token")
	t.Setenv(operate.TokenVariable, token)
	wantRun(t, shell.ExitOK, members, "n1")
	other, _ := writeCertificate(t, t.TempDir())
	t.Setenv("HOLDFAST_ADMIN_TLS_CERT", other)
	wantRun(t, shell.ExitFailed, members, "certificate")
}

func TestTheProbeOfACutOffNodeFailsOnlyIfAnotherMayServe(t *testing.T) {
	t.Parallel()
	var cutOff atomic.Int32 // how many more replies say so
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Cut-Off", strconv.FormatBool(cutOff.Add(-1) >= 0))
	}))
	defer admin.Close()
	check := func(replies int32, readyNodes string, code int, want string) {
		t.Helper()
		cutOff.Store(replies)
		wantRun(t, code, []string{"health", "caught-up", "--timeout=1m", "--admin", admin.URL, "--ready-nodes=" + readyNodes}, want)
	}
	check(0, "127.0.0.1", shell.ExitOK, "ok")
	check(1, "", shell.ExitOK, "ok")
	check(1, "127.0.0.1", shell.ExitFailed, "lists 127.0.0.1 as ready")
	check(2, "127.0.0.1", shell.ExitOK, "ok") // the listed node has no leader either
}

func TestARolloutWithOneNodeDownKeepsTheQuorum(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{Gossip: true, Failover: true, Configure: func(cfg *node.Config) {
		cfg.KeepQuorum = true
	}})
	health := func(id, route string) []string {
		return []string{"health", route, "--timeout=1m", "--admin", c.Get(id).Config().AdminListen}
	}
	c.Kill("n3")
	mayExit := c.Running("n2").Evacuate(t.Context())
	released := func() bool {
		select {
		case <-mayExit:
			return true
		default:
			return false
		}
	}
	poll.For(t, "n2 to report why it stays", func() bool {
		return released() || strings.Contains(c.Running("n1").Availability(t.Context()).Nodes[1].Needed, "n3: it is unreachable")
	})
	if released() {
		t.Fatal("n2 may exit while n3 is down")
	}
	wantRun(t, shell.ExitFailed, health("n2", "caught-up"), "503")
	c.Launch("n3")
	poll.For(t, "n2 to be released", released)

	c.Kill("n2", "n3")
	poll.For(t, "n1 to miss its majority", func() bool {
		code, _, _ := try(t, health("n1", "readyz")...)
		return code == shell.ExitFailed
	})
	wantRun(t, shell.ExitOK, health("n1", "caught-up"), "ok")
	c.Kill("n1")
	wantRun(t, shell.ExitFailed, health("n1", "caught-up"), "at "+c.Get("n1").Config().AdminListen+" (--admin)")
	c.Launch("n1")
	wantRun(t, shell.ExitFailed, health("n1", "caught-up"), "503")
}

func TestBackupKeepsTheNewestOfADirectory(t *testing.T) {
	t.Parallel()
	dir, good := t.TempDir(), smallArchive(t, 1, "M1")
	kept := map[string]bool{
		"holdfast-20010101T000000.000Z.backup": false, "holdfast-20020101T000000.000Z.backup": true,
		".holdfast-20030101T000000.000Z.backup.partial-1": false, "holdfast-manual.backup": true,
	}
	for name := range kept {
		writeSettings(t, dir, name, "old")
	}
	backup := func(code int, keep string, reply []byte) {
		t.Helper()
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(reply) }))
		defer server.Close()
		wantRun(t, code, []string{"backup", dir, "--keep", keep, "--admin", server.URL})
	}
	backup(shell.ExitUsage, "0", good)
	backup(shell.ExitFailed, "1", good[:len(good)-8])
	backup(shell.ExitOK, "2", good)
	for name, want := range kept {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s: %v; want it kept: %t", name, err, want)
		}
	}
	wantRun(t, shell.ExitOK, []string{"restore", dir, "--verify-only"}, "is intact")
}
