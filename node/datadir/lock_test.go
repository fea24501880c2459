package datadir

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/nodetest"
)

// shortDeadline returns a context for claims that are expected to fail.
func shortDeadline(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*claimRetry)
	t.Cleanup(cancel)
	return ctx
}

func TestClaimDirectory(t *testing.T) {
	t.Parallel()
	c := nodetest.Settings(t)
	lock, err := Claim(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	_, err = Claim(shortDeadline(t), c)
	got := nodetest.ConfigError(t, err)
	if want := fmt.Sprintf("%s is in use by process %d", c.DataDir,
		os.Getpid()); got.Setting != "--data-dir" ||
		got.Problem != want || !strings.Contains(got.Cure, "another directory") {
		t.Errorf("the second claim: %+v, want %q", got, want)
	}
	if err := lock.Release(); err != nil {
		t.Fatal(err)
	}
	again, err := Claim(shortDeadline(t), c)
	if err != nil {
		t.Fatalf("after the release: %v", err)
	}
	if err := again.Release(); err != nil {
		t.Error(err)
	}
}

// Every child process has a copy of the lock's descriptor from its fork until its exec. This child keeps its copy.
func TestReleaseUnlocksWhileAChildProcessHasTheFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lock, err := TryLock(dir)
	if err != nil {
		t.Fatal(err)
	}
	child := exec.CommandContext(t.Context(), "sleep", "600")
	child.ExtraFiles = []*os.File{lock.file}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Wait() }) // the end of the test's context has killed it
	if err := lock.Release(); err != nil {
		t.Fatal(err)
	}
	again, err := TryLock(dir)
	if err != nil {
		t.Fatalf("after the release: %v", err)
	}
	if err := again.Release(); err != nil {
		t.Error(err)
	}
}

// TestClaimWaits checks that Claim waits for a process that is exiting.
func TestClaimWaits(t *testing.T) {
	t.Parallel()
	c := nodetest.Settings(t)
	first, err := Claim(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c.AdminListen = l.Addr().String()
	time.AfterFunc(2*claimRetry, func() { _ = first.Release() })
	time.AfterFunc(4*claimRetry, func() { _ = l.Close() })
	began := time.Now()
	second, err := Claim(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if waited := time.Since(began); waited < 4*claimRetry {
		t.Errorf("waited %v only", waited)
	}
	if err := second.Release(); err != nil {
		t.Error(err)
	}
}

func TestClaimNamesTheAddress(t *testing.T) {
	t.Parallel()
	var lc net.ListenConfig
	tcp, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	udp, err := lc.ListenPacket(t.Context(), "udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	busy := tcp.Addr().String()
	for _, tt := range []struct {
		setting, addr, problem string
		set                    func(*config.Settings, string)
	}{
		{"--raft-listen", busy, "in use by another process", func(c *config.Settings, a string) { c.RaftListen = a }},
		{"--serf-listen", busy, "in use by another process", func(c *config.Settings, a string) { c.SerfListen = a }},
		{
			"--serf-listen", udp.LocalAddr().String(), "in use by another process",
			func(c *config.Settings, a string) { c.SerfListen = a },
		},
		{
			"--route-listen", busy, "in use by another process",
			func(c *config.Settings, a string) { c.RouteListen = a },
		},
		{"--listen", busy, "in use by another process", func(c *config.Settings, a string) { c.Listen = a }},
		{
			"--admin-listen", busy, "in use by another process",
			func(c *config.Settings, a string) { c.AdminListen = a },
		},
		{
			"--listen", "192.0.2.1:4222", "assign requested address",
			func(c *config.Settings, a string) { c.Listen = a },
		},
	} {
		c := nodetest.Settings(t)
		tt.set(c, tt.addr)
		_, err := Claim(shortDeadline(t), c)
		got := nodetest.ConfigError(t, err)
		if got.Setting != tt.setting || !strings.Contains(got.Problem, tt.addr) ||
			!strings.Contains(got.Problem, tt.problem) ||
			!strings.Contains(got.Cure, "give") {
			t.Errorf("%s %s: %+v", tt.setting, tt.addr, got)
		}
		if _, err := os.Stat(filepath.Dir(c.DataDir)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the rejected start created a directory: %v", tt.setting, err)
		}
	}
}

func TestClaimNeedsADirectory(t *testing.T) {
	t.Parallel()
	c := nodetest.Settings(t)
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{file, filepath.Join(file, "below")} {
		c.DataDir = dir
		_, err := Claim(shortDeadline(t), c)
		if got := nodetest.ConfigError(t, err); got.Setting != "--data-dir" ||
			!strings.Contains(got.Problem, "not a directory") {
			t.Errorf("%s: %+v", dir, got)
		}
	}
}

func TestHolderOfAForeignFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lock, err := TryLock(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Release() //nolint:errcheck // a test's own
	if err := os.WriteFile(filepath.Join(dir, LockFile), []byte("who knows"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := TryLock(dir); !errors.Is(err, ErrInUse) ||
		!strings.Contains(err.Error(), "by another process") {
		t.Errorf("got %v", err)
	}
}
