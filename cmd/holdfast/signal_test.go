package main

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// stopWhenReady is a node's standard output. It sends SIGTERM when the banner appears.
type stopWhenReady chan os.Signal

func (s stopWhenReady) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("is ready")) {
		s <- syscall.SIGTERM
	}
	return len(p), nil
}

func TestASignalIsLoggedAsAGracefulShutdown(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	signals := make(chan os.Signal, 1)
	code := run(&shell.Env{
		Context: t.Context(), Signals: signals, Stdout: stopWhenReady(signals), Stderr: &log,
		Args: slices.Concat(strings.Fields("serve --node-id n1 --groups 1 --profile fast --disk-ballast 0"),
			[]string{"--data-dir", t.TempDir()}, ephemeral),
	})
	if text := log.String(); code != shell.ExitOK || !strings.Contains(text, "shutting down gracefully") ||
		strings.Contains(text, "fatal") || strings.Contains(text, `"level":"error"`) {
		t.Errorf("code %d, log:\n%s", code, text)
	}
}

func TestANodeIgnoresOnlyTheCopyOfASignal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 3)
		defer close(signals)
		stops := shell.WithoutRepeats(signals, nodeCopyWindow)
		sent := []os.Signal{syscall.SIGTERM, syscall.SIGTERM, syscall.SIGTERM, syscall.SIGINT}
		for i, want := range []int{1, 1, 2, 3} {
			signals <- sent[i]
			<-time.After(30 * time.Millisecond)
			if len(stops) != want {
				t.Errorf("%d of %d signals count, want %d", len(stops), i+1, want)
			}
		}
	})
}
