package main

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func TestArchivesNeverUseATerminal(t *testing.T) {
	t.Parallel()
	open := func(path string) *os.File {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		queueTest{t: t}.must(err)
		t.Cleanup(func() { _ = f.Close() })
		return f
	}
	pty, backup := open("/dev/ptmx"), []string{"backup", "-", "--admin", archiveServer(t, smallArchive(t, 1, "M1"))}
	for _, args := range [][]string{backup, {"restore", "-", "--verify-only"}} {
		if code, stderr := runPiped(t, shell.Env{Stdin: pty, Stdout: pty}, args...); code != shell.ExitUsage || !strings.Contains(stderr, "is a terminal") {
			t.Errorf("%v: exit code %d: %s", args, code, stderr)
		}
	}
	if code, stderr := runPiped(t, shell.Env{Stdout: open(os.DevNull)}, backup...); code != shell.ExitOK {
		t.Errorf("to a device that is no terminal: exit code %d: %s", code, stderr)
	}
}
