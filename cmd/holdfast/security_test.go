package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
)

func TestSecuritySecretNewPrintsADifferentSecretEachTime(t *testing.T) {
	t.Parallel()
	code, first, stderr := try(t, "secret", "new")
	_, second, _ := try(t, "secret", "new")
	if code != shell.ExitOK || stderr != "" || len(first) != 65 || first == second {
		t.Errorf("code %d, stdout %q and %q, stderr %q", code, first, second, stderr)
	}
}

func TestSecurityInvalidSecretIsAUsageErrorWithoutEcho(t *testing.T) {
	t.Setenv(secretVariable, "too-short")
	code, stdout, stderr := try(t, "serve", "--node-id", "n1", "--data-dir", t.TempDir())
	if code != shell.ExitUsage || !strings.Contains(stderr, secretVariable) || strings.Contains(stdout+stderr, "too-short") {
		t.Errorf("code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
}

func TestSecurityBannerWarnsOfAnOpenClientPort(t *testing.T) {
	t.Parallel()
	for _, open := range []bool{true, false} {
		var out strings.Builder
		announceClients(&shell.Env{Stdout: &out}, node.ClientListener{URL: "nats://a:1", Addr: "0.0.0.0:1", Open: open})
		if got := out.String(); !strings.Contains(got, "0.0.0.0:1") || strings.Contains(got, "Warning") != open {
			t.Errorf("open %v: %s", open, got)
		}
	}
}

func TestSecurityHangupReloadsAndNeverEndsTheProcess(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, output := filepath.Join(dir, "secret"), filepath.Join(dir, "output")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, secret, _ := try(t, "secret", "new")
	must(os.WriteFile(file, []byte(secret), 0o600))
	out, err := os.Create(output)
	must(err)
	defer out.Close()
	args := []string{"serve", "--node-id=n1", "--data-dir", filepath.Join(dir, "data"), "--cluster-secret-file", file}
	for _, flag := range []string{"", "raft-", "serf-", "route-", "admin-"} {
		args = append(args, "--"+flag+"listen=127.0.0.1:0")
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = out, out, []string{} // no HOLDFAST_ variables
	must(cmd.Start())
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()

	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(time.Minute)
	// await waits for text in the output, and sends sig, unless it is 0, until then.
	await := func(text string, sig syscall.Signal) {
		t.Helper()
		for {
			b, _ := os.ReadFile(output)
			if strings.Contains(string(b), text) {
				return
			}
			_ = cmd.Process.Signal(sig) // an exit is noticed below
			select {
			case <-tick.C:
			case err := <-exited:
				t.Fatalf("exited (%v) before %q:\n%s", err, text, b)
			case <-deadline:
				t.Fatalf("no %q in:\n%s", text, b)
			}
		}
	}
	await("cluster secret loaded", 0) // the first step of start-up
	await("is ready", syscall.SIGHUP)
	await("reloaded", syscall.SIGHUP)
	must(os.WriteFile(file, []byte(secret[:20]), 0o600))
	await("has 20 characters", syscall.SIGHUP)

	must(cmd.Process.Signal(syscall.SIGTERM))
	for len(exited) == 0 {
		_ = cmd.Process.Signal(syscall.SIGHUP) // it may have exited
		<-tick.C
	}
	err = <-exited
	if b, _ := os.ReadFile(output); err != nil || strings.Contains(string(b), secret[:20]) {
		t.Errorf("exit: %v; output:\n%s", err, b)
	}
}
