package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/dev"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A devProcess is "holdfast dev" below a shell, which stands for a test runner and leads the process group.
type devProcess struct {
	devReport

	runner *exec.Cmd
	stdin  io.Closer
}

func startDev(t *testing.T, tempDir string, variables ...string) *devProcess {
	t.Helper()
	runner := exec.Command("sh", "-c", `"$0" dev --free-ports --json --exit-with-parent; exit $?`, os.Args[0])
	runner.Env = append(os.Environ(), append(variables, "TMPDIR="+tempDir)...)
	runner.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	runner.Stderr = os.Stderr
	stdin, err := runner.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := runner.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := runner.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = stdin.Close()
		_, _ = io.Copy(io.Discard, stdout) // ends when the node has exited
		_ = runner.Wait()
	})
	p := &devProcess{runner: runner, stdin: stdin}
	line, err := bufio.NewReader(stdout).ReadBytes('\n')
	if err != nil {
		t.Fatalf("no report: %v", err)
	}
	if err := json.Unmarshal(line, &p.devReport); err != nil {
		t.Fatalf("%q: %v", line, err)
	}
	return p
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestDevServesJobsAndIgnoresTheVariablesOfARealNode(t *testing.T) {
	t.Parallel()
	realData := filepath.Join(t.TempDir(), "data")
	p := startDev(t, t.TempDir(), "HOLDFAST_DATA_DIR="+realData, "HOLDFAST_BOOTSTRAP_EXPECT=3", "HOLDFAST_MEMORY=plenty",
		"HOLDFAST_CONFIG="+realData+".yaml", "HOLDFAST_ADMIN_TOKEN=0123456789abcdef0123456789abcdef")
	for _, command := range []string{"queue add ORDERS", "job add ORDERS new coffee"} {
		if code, _, stderr := try(t, append(strings.Fields(command), "--server", p.URL)...); code != shell.ExitOK {
			t.Fatalf("%s: %s", command, stderr)
		}
	}
	for _, path := range []string{"", "members"} {
		response, err := http.Get(p.Console + path)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			t.Errorf("/%s: %s", path, response.Status)
		}
	}
	var size int64
	_ = filepath.Walk(p.Dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // the node renames files meanwhile
			size += info.Size()
		}
		return nil
	})
	if size == 0 || size > 24<<20 {
		t.Errorf("the folder holds %d bytes", size)
	}

	_ = p.stdin.Close()
	if err := p.runner.Wait(); err != nil {
		t.Error(err)
	}
	if pathExists(p.Dir) || pathExists(realData) {
		t.Errorf("%s or %s exists", p.Dir, realData)
	}
}

func TestDevLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*devProcess) error{
		"hangup":        func(p *devProcess) error { return syscall.Kill(p.PID, syscall.SIGHUP) },
		"killed parent": func(p *devProcess) error { return p.runner.Process.Kill() }, // the pipe stays open
		"killed group":  func(p *devProcess) error { return syscall.Kill(-p.runner.Process.Pid, syscall.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startDev(t, t.TempDir())
			if err := end(p); err != nil {
				t.Fatal(err)
			}
			poll.For(t, "the folder to go", func() bool { return !pathExists(p.Dir) })
		})
	}
}

func TestDevRemovesOnlyAbandonedFolders(t *testing.T) {
	t.Parallel()
	tempDir := t.TempDir()
	running := startDev(t, tempDir)
	abandoned, foreign := filepath.Join(tempDir, "holdfast-dev-1"), filepath.Join(tempDir, "holdfast-dev-notes")
	for _, path := range []string{filepath.Join(abandoned, ".holdfast-dev"), foreign} {
		if err := os.MkdirAll(path, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	startDev(t, tempDir)
	for path, want := range map[string]bool{running.Dir: true, foreign: true, abandoned: false} {
		if pathExists(path) != want {
			t.Errorf("%s exists: %t, want %t", path, !want, want)
		}
	}
}

func TestDevRejectsUnusablePorts(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, taken, _ := net.SplitHostPort(listener.Addr().String())
	for flags, want := range map[string]string{
		"--port " + taken:                              fmt.Sprintf("--port: 127.0.0.1:%s is in use", taken),
		"--console-port " + taken:                      fmt.Sprintf("--console-port: 127.0.0.1:%s is in use", taken),
		"--bind 127.0.0.1:4222":                        "is not an IP address",
		"--port 70000":                                 "not a port",
		"--port " + taken + " --console-port " + taken: "also the port for clients",
	} {
		code, _, stderr := try(t, strings.Fields("dev --free-ports "+flags)...)
		if code != shell.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: code %d, %s", flags, code, stderr)
		}
	}
}

func TestDevLeavesLoopbackOnlyByItsFlag(t *testing.T) {
	t.Setenv("HOLDFAST_CONTAINER", "true")
	for bind, want := range map[string]string{"": "127.0.0.1:0", "0.0.0.0": "0.0.0.0:0"} {
		cfg, err := (&dev.Options{FreePorts: true, Bind: bind}).Config(t.Context())
		if err != nil || cfg.Listen != want || cfg.AdminListen != "127.0.0.1:0" {
			t.Errorf("--bind %q: clients on %s, console on %s: %v", bind, cfg.Listen, cfg.AdminListen, err)
		}
	}
}

// A sync of a closed file fails if it reaches the operating system.
func TestDevDoesNotSync(t *testing.T) {
	t.Parallel()
	cfg, err := (&dev.Options{FreePorts: true}).Config(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	check := func(file vfs.File, err error) {
		t.Helper()
		if err == nil {
			err = errors.Join(file.Close(), file.Sync(), file.SyncData())
		}
		if err != nil {
			t.Error(err)
		}
	}
	dir := t.TempDir()
	check(cfg.FS.OpenDir(dir))
	check(cfg.FS.Create(dir+"/a", ""))
	check(cfg.FS.OpenReadWrite(dir+"/a", ""))
	check(cfg.FS.ReuseForWrite(dir+"/a", dir+"/b", ""))
}
