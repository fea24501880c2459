package main

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/host/logbuffer"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func mustOnHost(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startLogging starts the program as a process with the given output.
func startLogging(t *testing.T, stdout, stderr *os.File, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	cmd.Stdout, cmd.Stderr, cmd.Env = stdout, stderr, []string{"PATH=" + os.Getenv("PATH")}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a panic skips the cleanup
	mustOnHost(t, cmd.Start())
	t.Cleanup(func() { cancel(); _ = cmd.Wait() })
	return cmd
}

func newOutputFile(t *testing.T) (*os.File, func() string) {
	f, err := os.Create(filepath.Join(t.TempDir(), "output"))
	mustOnHost(t, err)
	t.Cleanup(func() { f.Close() })
	return f, func() string { text, _ := os.ReadFile(f.Name()); return string(text) }
}

// serveLogging returns a node that is ready, and the addresses of its banner by their labels.
func serveLogging(t *testing.T, dir string, log *os.File) (*exec.Cmd, func(label string) string) {
	stdout, banner := newOutputFile(t)
	args := strings.Fields("serve --node-id n1 --groups 1 --disk-ballast 0 --log-level debug --data-dir")
	cmd := startLogging(t, stdout, log, slices.Concat(args, []string{dir}, ephemeral)...)
	poll.Until(t, func() bool { return strings.Contains(banner(), "Ctrl-C") })
	words := strings.Fields(banner())
	return cmd, func(label string) string { return words[slices.Index(words, label)+1] }
}

func openBrokenLog(t *testing.T, fault string) *os.File {
	if fault == "full" {
		f, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
		mustOnHost(t, err)
		return f
	}
	r, w, err := os.Pipe()
	mustOnHost(t, err)
	t.Cleanup(func() { r.Close() })
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	mustOnHost(t, err)
	_, err = w.Write(make([]byte, size))
	mustOnHost(t, err)
	if fault == "closed" {
		r.Close()
	}
	return w
}

func TestJobsRunWhateverHappensToTheLog(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"stalled", "closed", "full"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			log := openBrokenLog(t, fault)
			defer log.Close()
			server, address := serveLogging(t, t.TempDir(), log)
			url := "--server=" + address("clients")
			wantRun(t, shell.ExitOK, []string{"queue", "add", "Q", url})
			processes, add := []*exec.Cmd{server}, []string{"job", "add", "Q", "task", "{}", url}
			if fault == "full" { // a worker waits for a stalled log, and stops if it is closed
				processes = append(processes, startLogging(t, log, log, "work", "Q", url, "--", "sh", "-c", "seq 300000 >&2"))
				add = append(add, "--wait", "--wait-timeout=2m")
			}
			wantRun(t, shell.ExitOK, add)
			for _, p := range processes {
				mustOnHost(t, p.Process.Signal(syscall.SIGTERM))
			}
			for _, p := range processes {
				mustOnHost(t, p.Wait())
			}
		})
	}
}

func TestANodeStopsWhenItsDataIsGone(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"deleted":   `mv data gone && rm -r gone`,
		"replaced":  `mkdir new && touch new/LOCK && mv data old && mv new data`,
		"only logs": `mv data/groups/1/log gone`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log, text := newOutputFile(t)
			remove := exec.Command("sh", "-c", script)
			remove.Dir = t.TempDir()
			server, _ := serveLogging(t, filepath.Join(remove.Dir, "data"), log)
			mustOnHost(t, remove.Run())
			_ = server.Wait()
			// A node that happens to create a file meanwhile fails on that.
			named := strings.Contains(text(), "deleted, unmounted or replaced") || strings.Contains(text(), "no such file")
			if server.ProcessState.ExitCode() != shell.ExitStopped || !named {
				t.Errorf("%v:\n%s", server.ProcessState, text())
			}
		})
	}
}

func TestOfflineCommandsOfRootKeepTheOwner(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir, restored, backup := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "backup")
	log, _ := newOutputFile(t)
	server, address := serveLogging(t, dir, log)
	wantRun(t, shell.ExitOK, []string{"backup", backup, "--admin", address("admin")})
	mustOnHost(t, server.Process.Signal(syscall.SIGTERM))
	mustOnHost(t, server.Wait())
	mustOnHost(t, exec.Command("chown", "-R", "1234:5678", dir, restored).Run())
	mustOnHost(t, os.WriteFile(filepath.Join(dir, "private"), nil, 0o600))
	for _, args := range [][]string{
		{"cluster", "recover", dir, "--survivor=n1"},
		{"check", dir},
		{"dump", dir},
		{"salvage", dir, t.TempDir()},
		{"restore", backup, "--data-dir", restored, "--node-id=n1"},
	} {
		wantRun(t, shell.ExitOK, args)
		for _, top := range []string{dir, restored} {
			mustOnHost(t, filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
				var stat syscall.Stat_t
				mustOnHost(t, syscall.Lstat(path, &stat))
				if kept := stat.Uid == 1234 && stat.Gid == 5678; kept == (entry.Name() == "private") {
					t.Errorf("after %v, %s belongs to %d:%d", args, path, stat.Uid, stat.Gid)
				}
				return err
			}))
		}
	}
}

func TestOnlyTheJournalGetsPriorities(t *testing.T) {
	t.Parallel()
	journal, journalText := newOutputFile(t)
	other, otherText := newOutputFile(t)
	var stat syscall.Stat_t
	mustOnHost(t, syscall.Stat(journal.Name(), &stat))
	for _, stderr := range []*os.File{journal, other} {
		cmd := exec.Command(os.Args[0], "serve", "--log-level=loud")
		cmd.Stderr, cmd.Env = stderr, []string{fmt.Sprintf("JOURNAL_STREAM=%d:%d", stat.Dev, stat.Ino)}
		_ = cmd.Run()
	}
	if !strings.HasPrefix(journalText(), "<3>holdfast: ") || !strings.HasPrefix(otherText(), "holdfast: ") {
		t.Errorf("the journal has %q, and another file %q", journalText(), otherText())
	}

	var out bytes.Buffer
	log, err := newLogger("debug", "console", logbuffer.New(journalWriter{&out}, time.Hour))
	mustOnHost(t, err)
	log.Debug("a")
	log.Info("b")
	log.With(zap.Int("group", 1)).Warn("c\n<0>d")
	log.Error("e")
	var prefixes []string
	for line := range strings.Lines(out.String()) {
		prefixes = append(prefixes, line[:3])
	}
	if strings.Join(prefixes, "") != "<7><6><4><4><3>" {
		t.Error(out.String())
	}
}

func TestFilesThatWouldExhaustTheMemoryAreRejected(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	variables := "v0: x\n"
	for i := range 60 {
		variables += fmt.Sprintf("v%d: [ $v%d, $v%[2]d ]\n", i+1, i)
	}
	for name, text := range map[string]string{
		"huge": "", "self": "include self", "a": `accounts { INCLUDE "./b" }`, "b": "include 'a';", "outer": "include huge",
		"ca": `tls { ca_file: "` + dir + `/huge" }`, "variables": variables,
		"aliases": "join: [&a " + strings.Repeat("x", 400000) + strings.Repeat(",*a", 150000) + "]",
		"valid":   "# include valid\nserver_tags: [\"include valid \"] // include valid\ninclude empty\ninclude empty\n", "empty": "",
	} {
		mustOnHost(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	mustOnHost(t, os.Truncate(filepath.Join(dir, "huge"), 3<<30))
	const serve, client = "serve --check-config --node-id n1 --data-dir @data ", " --server 127.0.0.1:1"
	expand := func(line string) []string { return strings.Fields(strings.ReplaceAll(line, "@", dir+"/")) }
	wantRun(t, shell.ExitOK, expand(serve+"--nats-config @valid"))
	for _, tc := range [][2]string{
		{serve + "--nats-config @self", "includes itself"},
		{serve + "--nats-config @a", "includes itself"},
		{serve + "--nats-config @variables", "variables expanded"},
		{serve + "--config @aliases", "with its aliases"},
		{serve + "--nats-config @huge", "larger than"},
		{serve + "--nats-config @outer", "larger than"},
		{serve + "--nats-config @ca", "larger than"},
		{serve + "--nats-leaf-url nats://127.0.0.1:1 --nats-creds @huge", "larger than"},
		{serve + "--admin-tls-cert @huge --admin-tls-key @huge", "larger than"},
		{"serve --node-id n1 --data-dir @data --admin-token-file @huge", "larger than"},
		{"cluster status --admin 127.0.0.1:1 --admin-token-file @huge", "larger than"},
		{"cluster status --admin 127.0.0.1:1 --admin-tls-ca @huge", "larger than"},
		{"queue ls --creds @huge" + client, "larger than"},
		{"queue ls --tlsca /dev/zero" + client, "larger than"},
		{"outbox --postgres postgres://127.0.0.1:1/db?sslrootcert=@huge" + client, "larger than"},
	} {
		if code, _, stderr := try(t, expand(tc[0])...); code == shell.ExitOK || !strings.Contains(stderr, tc[1]) {
			t.Errorf("%s: exit code %d: %.500s", tc[0], code, stderr)
		}
	}
}
