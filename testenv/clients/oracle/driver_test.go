package oracle

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	clients = "../../../clients"
	// patience ends a driver that hangs in one case.
	patience = 2 * time.Minute
)

type language struct {
	dialect
	name, library string
}

var languages = []language{
	{name: "go", library: "go"},
	{name: "js", library: "js", dialect: dialect{eventLoop: true}},
	{name: "python", library: "python", dialect: dialect{instantSteps: true}},
	{name: "python-async", library: "python", dialect: dialect{eventLoop: true}},
}

func selectLanguages(t *testing.T) []language {
	names := os.Getenv("LANGUAGES")
	selected := slices.DeleteFunc(slices.Clone(languages), func(l language) bool {
		return names != "" && !slices.Contains(strings.Split(names, ","), l.name)
	})
	if len(selected) == 0 {
		t.Fatalf("LANGUAGES=%s selects no language; see driver_test.go", names)
	}
	return selected
}

// A patch replaces a text that occurs once in a file of a library.
type patch struct{ file, from, to string }

// copyLibrary returns a directory with the patched source of a library.
func copyLibrary(t *testing.T, source string, patches []patch) string {
	dir, parts := t.TempDir(), []string{"src", "suite"}
	if filepath.Base(source) == "go" {
		parts = []string{"."}
	}
	for _, part := range parts {
		check(t, os.CopyFS(filepath.Join(dir, part), os.DirFS(filepath.Join(source, part))))
	}
	for _, p := range patches {
		path := filepath.Join(dir, p.file)
		text, err := os.ReadFile(path)
		check(t, err)
		if n := strings.Count(string(text), p.from); n != 1 {
			t.Fatalf("%s has %q %d times; adapt the patch to the source", p.file, p.from, n)
		}
		check(t, os.WriteFile(path, []byte(strings.Replace(string(text), p.from, p.to, 1)), 0o600))
	}
	return dir
}

// buildDriver returns the command that starts the language's driver.
func (l language) buildDriver(t *testing.T, patches []patch) *exec.Cmd {
	source, err := filepath.Abs(filepath.Join(clients, l.library))
	check(t, err)
	dir, out := source, filepath.Join(t.TempDir(), "driver")
	if len(patches) > 0 {
		dir = copyLibrary(t, source, patches)
	}
	// Bytecode files would appear while another test copies the directory.
	env := append(os.Environ(), "NODE_PATH="+source+"/node_modules", "PYTHONPATH=src", "PYTHONDONTWRITEBYTECODE=1")
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir, cmd.Env = dir, env
		return cmd
	}
	build := func(name string, args ...string) {
		if output, err := command(name, args...).CombinedOutput(); err != nil {
			t.Fatalf("building the driver: %v\n%s", err, output)
		}
	}
	switch l.name {
	case "go":
		build("go", "test", "-c", "-vet=off", "-tags=oracle", "-o", out)
		return command(out, "-test.run=^TestOracleDriver$")
	case "js":
		build(source+"/node_modules/.bin/esbuild", "suite/oracle.ts", "--bundle", "--packages=external", "--platform=node", "--outfile="+out)
		return command("node", out)
	case "python-async":
		env = append(env, "ASYNC=1")
	}
	return command(cmp.Or(os.Getenv("PYTHON"), "python3"), "suite/oracle.py")
}

type driver struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdin  io.Writer
	stdout *bufio.Reader
	stderr bytes.Buffer
}

func (l language) startDriver(t *testing.T, patches ...patch) *driver {
	d := &driver{t: t, cmd: l.buildDriver(t, patches)}
	stdin, err := d.cmd.StdinPipe()
	check(t, err)
	stdout, err := d.cmd.StdoutPipe()
	check(t, err)
	d.stdin, d.stdout, d.cmd.Stderr = stdin, bufio.NewReader(stdout), &d.stderr
	check(t, d.cmd.Start())
	t.Cleanup(func() {
		_ = d.cmd.Wait() // the test's context has killed it
		if log := d.stderr.String(); t.Failed() && log != "" {
			t.Logf("log of the driver:\n%s", log[max(len(log)-4000, 0):])
		}
	})
	return d
}

func (d *driver) runCase(c testCase) trace {
	watchdog := time.AfterFunc(patience, func() { _ = d.cmd.Process.Kill() })
	defer watchdog.Stop()
	check(d.t, json.NewEncoder(d.stdin).Encode(c))
	line, readErr := d.stdout.ReadBytes('\n')
	t, parseErr := parseTrace(line)
	if err := cmp.Or(readErr, parseErr); err != nil {
		d.t.Fatalf("the driver printed %.500q (%v) for\n%s", line, err, encode(d.t, c))
	}
	return t
}

func encode(t *testing.T, v any) []byte {
	text, err := json.Marshal(v)
	check(t, err)
	return text
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
