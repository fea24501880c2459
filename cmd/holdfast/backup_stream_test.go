package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
)

// runPiped runs a command line with the standard input, output and signals of env.
func runPiped(t *testing.T, env shell.Env, args ...string) (code int, stderr string) {
	t.Helper()
	var errs bytes.Buffer
	env.Context, env.Stderr, env.Args = t.Context(), &errs, args
	return run(&env), errs.String()
}

// archiveServer replies to every request with an archive.
func archiveServer(t *testing.T, archive []byte) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(archive) }))
	t.Cleanup(server.Close)
	return server.URL
}

func TestBackupPipedIntoRestore(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	q := queueTest{t: t}
	connect := func(n *testenv.Node) nats.JetStreamContext {
		nc, err := nats.Connect(n.URL())
		q.must(err)
		t.Cleanup(nc.Close)
		js, err := nc.JetStream(nats.Context(t.Context()))
		q.must(err)
		return js
	}
	source := testenv.Start(t, func(c *node.Config) { c.AdminListen = "127.0.0.1:0" })
	js, payload := connect(source), bytes.Repeat([]byte("payload "), 1<<15)
	_, err := js.AddStream(&nats.StreamConfig{Name: "S"})
	q.must(err)
	for range 12 {
		_, err := js.Publish("S", payload)
		q.must(err)
	}
	running, err := source.Running()
	q.must(err)

	pr, pw := io.Pipe()
	var copied, said bytes.Buffer
	backedUp := make(chan string, 1)
	go func() {
		code, stderr := runPiped(t, shell.Env{Stdout: io.MultiWriter(pw, &copied)}, "backup", "-", "--admin", running.AdminURL())
		backedUp <- fmt.Sprint(code, " ", stderr, pw.Close())
	}()
	dir := filepath.Join(t.TempDir(), "it's new")
	code, stderr := runPiped(t, shell.Env{Stdin: pr, Stdout: &said}, "restore", "-", "--data-dir", dir, "--node-id", "r1")
	q.must(pr.Close())
	if got := <-backedUp; !strings.HasPrefix(got, "0 ") || !strings.Contains(got, "1 stream with 12 messages") {
		t.Fatalf("backup: %s", got)
	}
	if code != shell.ExitOK || !strings.Contains(said.String(), `/it'\''s new' --node-id r1`+"\n") {
		t.Fatalf("restore: exit code %d: %s%s", code, &said, stderr)
	}
	restored := testenv.Start(t, func(c *node.Config) { c.NodeID, c.DataDir = "r1", dir })
	if m, err := connect(restored).GetMsg("S", 12); err != nil || !bytes.Equal(m.Data, payload) {
		t.Errorf("the last message after the restore: %v", err)
	}

	whole, parent := copied.Bytes(), t.TempDir()
	if code, stderr := runPiped(t, shell.Env{Stdin: bytes.NewReader(whole), Stdout: io.Discard}, "restore", "-", "--verify-only"); code != shell.ExitOK {
		t.Errorf("verifying: exit code %d: %s", code, stderr)
	}
	flipped := bytes.Clone(whole)
	flipped[len(whole)-100] ^= 1
	for _, bad := range [][]byte{nil, whole[:20], whole[:len(whole)/2], whole[:len(whole)-1], flipped, append(whole, 0)} {
		for _, flag := range []string{"--node-id=r1", "--verify-only"} {
			code, stderr := runPiped(t, shell.Env{Stdin: bytes.NewReader(bad), Stdout: io.Discard},
				"restore", "-", "--data-dir", filepath.Join(parent, "new", "data"), flag)
			if left, err := os.ReadDir(parent); code != shell.ExitCorrupt || err != nil || len(left) > 0 {
				t.Errorf("%d of %d bytes, %s: exit code %d, left %v, %v: %s", len(bad), len(whole), flag, code, left, err, stderr)
			}
		}
	}
}

func TestBackupToStandardOutputReportsFailures(t *testing.T) {
	t.Parallel()
	good := smallArchive(t, 1, "M1")
	full := writerFunc(func([]byte) (int, error) { return 0, errors.New("no space left") })
	for text, c := range map[string]struct {
		stdout io.Writer
		args   []string
	}{
		"drop --json":   {io.Discard, []string{"--admin", archiveServer(t, good), "--json"}},
		"ended after":   {io.Discard, []string{"--admin", archiveServer(t, good[:len(good)-8])}},
		"no space left": {full, []string{"--admin", archiveServer(t, good)}},
	} {
		code, stderr := runPiped(t, shell.Env{Stdout: c.stdout}, append([]string{"backup", "-"}, c.args...)...)
		if code == shell.ExitOK || !strings.Contains(stderr, text) {
			t.Errorf("%s: exit code %d: %s", text, code, stderr)
		}
	}
}

func TestASignalEndsAStreamWhosePipeIsStuck(t *testing.T) {
	t.Parallel()
	good, signals := smallArchive(t, 1, "M1"), make(chan os.Signal)
	pr, pw := io.Pipe()
	defer pr.Close()
	go func() {
		_, _ = pr.Read(make([]byte, 1))
		signals <- os.Interrupt
	}()
	code, stderr := runPiped(t, shell.Env{Stdout: pw, Signals: signals}, "backup", "-", "--admin", archiveServer(t, good))
	if code != shell.ExitFailed || !strings.Contains(stderr, "interrupted") {
		t.Errorf("backup: exit code %d: %s", code, stderr)
	}

	in, feed := io.Pipe()
	defer in.Close()
	go func() {
		_, _ = feed.Write(good) // without the end of the input
		signals <- os.Interrupt
	}()
	dir := t.TempDir()
	code, stderr = runPiped(t, shell.Env{Stdin: in, Signals: signals}, "restore", "-", "--data-dir", dir, "--node-id", "a")
	if left, _ := os.ReadDir(dir); code != shell.ExitFailed || len(left) > 0 {
		t.Errorf("restore: exit code %d, left %v: %s", code, left, stderr)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
