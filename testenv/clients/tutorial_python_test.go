package clients

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const pythonExamples = "../../docs/examples/python"

func TestPythonTutorialQuotesItsExamples(t *testing.T) {
	page := firstJob.ReplaceAllString(readPage(t, "docs/guide/python.md"), "") + readPage(t, "docs/reference/python.md")
	page += readPage(t, "docs/guide/output.md") + readPage(t, "docs/guide/rates.md")
	paths, err := filepath.Glob(filepath.Join(pythonExamples, "*.py"))
	check(t, err)
	var sources []string
	for _, path := range append(paths, upstreamExamples+"/contacts.py") {
		source, err := os.ReadFile(path)
		check(t, err)
		sources = append(sources, string(source))
	}
	blocks := regexp.MustCompile("(?s)```python\n(.*?)```").FindAllStringSubmatch(page, -1)
	if len(blocks) == 0 {
		t.Fatal("the page has no Python block")
	}
	for _, block := range blocks {
		if !slices.ContainsFunc(sources, func(source string) bool { return strings.Contains(source, block[1]) }) {
			t.Errorf("no example has this block:\n%s", block[1])
		}
	}
}

// preloadedApp connects before gunicorn forks, and enqueues again in each request.
const preloadedApp = `
from mail import Email, send

send.enqueue(Email("the parent", "a test")).result(timeout=60)

def app(environ, start_response):
    start_response("200 OK", [])
    return [send.enqueue(Email("a child", "a test")).result(timeout=60).encode()]
`

// crashingTask kills the process of each job's first attempt.
const crashingTask = `
import os, signal
from mail import queue

@queue.task("crash")
def crash(job):
    if job.attempt == 1:
        os.kill(os.getpid(), signal.SIGKILL)
    return job.attempt
`

const pythonWorkflowsOutput = `booking flight-1
flight-1, hotel in Lisbon
booking flight-2
cancelling flight-2
no hotel in Atlantis
to the manager: Pay 120 EUR?
paying 120
paid
charging ada-1
cancelled in month 1
screening O1
charging O1
['parcel with book', 'parcel with lamp']
`

func TestPythonTutorial(t *testing.T) {
	t.Parallel()
	p := newPythonProject(t)
	p.holdfast(t, "queue", "add", "MAIL", "--ack-wait", "3s")
	check(t, os.WriteFile(filepath.Join(p.dir, "preloaded.py"), []byte(preloadedApp), 0o600))
	check(t, os.WriteFile(filepath.Join(p.dir, "crashing.py"), []byte(crashingTask), 0o600))

	var log strings.Builder
	workflows := p.tool(t, "python", "workflows.py")
	workflows.Stderr = &log
	if out, err := workflows.Output(); err != nil || string(out) != pythonWorkflowsOutput {
		t.Errorf("workflows.py: %v\n%s\n%s", err, out, &log)
	}
	streamsAnswer(t, p.tool(t, "python", "agent.py"))

	stop := p.background(t, p.tool(t, "holdfast-mq", "mail", "crashing", "--processes", "2", "--concurrency", "8"))
	p.prints(t, "sent welcome to ada@example.com\n2\n", "python", "mail.py")
	// The worker outlives as many crashes as it has processes.
	p.prints(t, "2\n2\n", "python", "-c", "import crashing\nfor _ in 1, 2: print(crashing.crash.enqueue().result())")
	if schedules := p.holdfast(t, "job", "ls", "MAIL", "--state", "schedule"); !strings.Contains(schedules, "0 8 * * *") {
		t.Errorf("the worker has not declared its schedule:\n%s", schedules)
	}

	p.install(t, "pytest", "gunicorn", "fastapi", "uvicorn")
	if out, err := p.tool(t, "pytest").CombinedOutput(); err != nil || !strings.Contains(string(out), "21 passed") {
		t.Errorf("pytest: %v\n%s", err, out)
	}
	p.serves(t, "sent a test to a child", "gunicorn", "--preload", "--workers=2", "--bind=fd://3", "preloaded:app")
	p.serves(t, `"sent invitation to ada"`, "uvicorn", "--fd=3", "web:app")
	check(t, stop())
	t.Run("frameworks", p.testFrameworks)
	t.Run("production", p.testInProduction)
}

// A pythonProject is a copy of the examples, with a new virtual environment that has the wheel.
type pythonProject struct {
	cluster
	dir, venv string
}

func newPythonProject(t *testing.T) pythonProject {
	wheels, err := filepath.Glob(cmp.Or(os.Getenv("WHEEL"), filepath.Join(binDir, "dist", "holdfast_mq-*.whl")))
	if err != nil || len(wheels) != 1 {
		t.Fatalf("WHEEL or bin/dist must name one wheel, not %q (%v)", wheels, err)
	}
	p := pythonProject{cluster: startCluster(t, 1), dir: t.TempDir(), venv: t.TempDir()}
	check(t, os.CopyFS(p.dir, os.DirFS(pythonExamples)))
	runPython(t, "-m", "venv", "--without-pip", p.venv)
	p.install(t, wheels[0])
	return p
}

// runPython keeps the caller's variables, which may configure pip.
func runPython(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(bounded(t), cmp.Or(os.Getenv("PYTHON"), "python3"), args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

func (p pythonProject) install(t *testing.T, packages ...string) {
	t.Helper()
	pip := []string{"-m", "pip", "--python", p.venv, "install", "--quiet", "--no-compile", "--constraint", "requirements.txt"}
	runPython(t, append(pip, packages...)...)
}

func (p pythonProject) holdfast(t *testing.T, args ...string) string {
	t.Helper()
	return p.run(t, filepath.Join(p.bin, "holdfast"), args...)
}

// tool prepares a program of the virtual environment.
func (p pythonProject) tool(t *testing.T, name string, args ...string) *exec.Cmd {
	cmd := p.command(t, filepath.Join(p.venv, "bin", name), args...)
	cmd.Dir = p.dir
	return cmd
}

// noWorkerYet matches the warning of a program whose worker is slow to start.
var noWorkerYet = regexp.MustCompile(`(?m)^job .* no worker takes it.*\n`)

// prints requires a program to exit by itself, with this output and no other warning.
func (p pythonProject) prints(t *testing.T, want, name string, args ...string) {
	t.Helper()
	cmd := p.tool(t, name, args...)
	if out, err := cmd.CombinedOutput(); err != nil || noWorkerYet.ReplaceAllString(string(out), "") != want {
		t.Fatalf("%s: %v\n%s\nwant:\n%s", cmd, err, out, want)
	}
}

// background starts a program, and returns a function that sends it SIGTERM and waits for its exit.
func (p pythonProject) background(t *testing.T, cmd *exec.Cmd) (stop func() error) {
	t.Helper()
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // fails after stop
		if t.Failed() {
			t.Logf("log of %s:\n%s", cmd, &log)
		}
	})
	return func() error {
		check(t, cmd.Cancel())
		return cmd.Wait()
	}
}

// serves starts a web server with a listener as descriptor 3, and requires this reply to its requests.
func (p pythonProject) serves(t *testing.T, want, name string, args ...string) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	socket, err := listener.File()
	check(t, err)
	cmd := p.tool(t, name, args...)
	cmd.ExtraFiles = []*os.File{socket}
	stop := p.background(t, cmd)
	check(t, socket.Close())
	check(t, listener.Close())
	for range 4 {
		url := fmt.Sprintf("http://%s/invite?to=ada", listener.Addr())
		request, err := http.NewRequestWithContext(bounded(t), http.MethodPost, url, http.NoBody)
		check(t, err)
		response, err := http.DefaultClient.Do(request)
		check(t, err)
		body, err := io.ReadAll(response.Body)
		check(t, err)
		check(t, response.Body.Close())
		if string(body) != want {
			t.Fatalf("%s replied %q, want %q", name, body, want)
		}
	}
	_ = stop() // uvicorn ends with the signal
}
