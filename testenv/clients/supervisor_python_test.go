package clients

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

// TestPythonSupervisor runs the command holdfast-mq from the wheel.
func TestPythonSupervisor(t *testing.T) {
	t.Parallel()
	p := newPythonProject(t)
	app, err := os.ReadFile("../../clients/python/suite/supervised_app.py")
	check(t, err)
	tests := map[string]func(supervisorTest){
		"Burst": supervisorTest.burst, "Limits": supervisorTest.limits, "Abandoned": supervisorTest.abandoned,
		"HungLoop": supervisorTest.hungLoop, "Reload": supervisorTest.reload, "Signals": supervisorTest.signals,
		"FailedStarts": supervisorTest.failedStarts,
	}
	if os.Getenv("SOAK") == "1" {
		tests["Frozen"] = supervisorTest.frozen
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := supervisorTest{pythonProject: p, t: t, queue: strings.ToUpper(name)}
			x.dir, x.probe = t.TempDir(), fmt.Sprintf("127.0.0.1:%d", reservePort(t))
			x.write(t, "app.py", string(app))
			x.write(t, "events", "")
			test(x)
		})
	}
}

// A supervisorTest has its own queues, and a directory with app.py.
type supervisorTest struct {
	pythonProject
	t            *testing.T
	queue, probe string
}

func (x supervisorTest) burst() {
	t := x.t
	succeed(t, x.work("--burst")) // of queues that do not exist yet
	x.holdfast(t, "queue", "edit", x.queue, "--ack-wait", "3s", "--rate", "3/s")
	x.python("parent.enqueue(); note.using(delay='1h').enqueue(); pooled[0].enqueue()")
	succeed(t, x.work("--burst", "--processes", "2"))
	x.require("note", 4)
	x.require("pool", 2)
	x.require("start-one", 3)
	x.require("stop", 3)

	x.python("crash.enqueue()")
	checkOrder(t, succeed(t, x.work("--burst")), "ended with code -9", "no job is ready")
	x.require("recovered", 1)
}

func (x supervisorTest) limits() {
	t := x.t
	worker := x.launch("--max-jobs", "3", "--grace", "0s")
	x.python("hold.enqueue()")
	x.await("hold", 1)
	x.python("[job.result() for job in [task.using(max_attempts=1).enqueue() for task in pooled * 4]]")
	jobs := map[int]int{}
	for _, pid := range append(x.processes("pool"), x.processes("hold")...) {
		jobs[pid]++
		if jobs[pid] > 3 {
			t.Fatalf("a process ran more than 3 jobs:\n%s", x.read("events"))
		}
	}
	x.write(t, "release", "")
	x.await("released", 1)
	x.require("hold", 1) // its process outlived two successors
	x.terminate(worker)

	x.python("leak.enqueue(); leak.enqueue()")
	checkOrder(t, succeed(t, x.work("--max-memory", "100MiB", "-c", "1", "--burst")), "more than --max-memory 100MiB")
	if pids := x.processes("leak"); len(pids) != 2 || pids[0] == pids[1] {
		t.Fatalf("the leaking jobs ran in %v, want two processes", pids)
	}
}

func (x supervisorTest) abandoned() {
	worker := x.launch()
	x.python("hang.enqueue(); hold.enqueue()")
	pids := x.await("start-one", 2)
	x.awaitOutput(x.t, "job info "+x.queue+" 1", "dead", "timed out", "did not stop")
	x.python("note.enqueue().result()")
	x.write(x.t, "release", "")
	if x.await("stop", 1)[0] != pids[0] || x.await("released", 1)[0] != pids[0] || x.await("note", 1)[0] != pids[1] {
		x.t.Fatalf("the first process must finish its job and take no other:\n%s", x.read("events"))
	}
	x.terminate(worker)
	checkOrder(x.t, x.read("log"), "job 1 (abandoned.hang)", "has an abandoned handler; replacing it")
}

func (x supervisorTest) hungLoop() {
	worker := x.launch("--grace", "0s")
	x.python("ahold.using(max_attempts=1).enqueue()")
	old := x.await("ahold-1", 1)[0]
	x.python("block.enqueue()")
	x.await("ahold-1", 2)
	x.awaitOutput(x.t, "job info "+x.queue+" 2", "dead", "did not stop")
	x.awaitExit(old)
	x.terminate(worker)
	checkOrder(x.t, x.read("log"), "the event loop is blocked by the abandoned handler of job 2")
}

func (x supervisorTest) frozen() {
	worker := x.launch("--grace", "0s")
	x.python("backtrack.enqueue()")
	awaitHealth(x.t, x.probe+"/readyz", "503 .*does not respond")
	x.await("start-one", 2)
	x.python("note.enqueue().result()")
	check(x.t, worker.Process.Signal(syscall.SIGTERM))
	if err := worker.Wait(); err == nil {
		x.t.Error("the exit code hides that a process was killed")
	}
	checkOrder(x.t, x.read("log"), "does not respond", "did not stop in time; killing it")
}

func (x supervisorTest) reload() {
	t, app := x.t, x.read("app.py")
	worker := x.launch("--reload")
	x.python("hold.enqueue()")
	x.await("hold", 1)
	x.write(t, "app.py", app+"def (")
	awaitHealth(t, x.probe+"/readyz", "503 .*when a file changes")
	x.write(t, "release", "")
	x.await("released", 1)
	x.write(t, "app.py", strings.Replace(app, `"one"`, `"two"`, 1))
	x.await("start-two", 1)
	x.terminate(worker)
	checkOrder(t, x.read("log"), "app.py has changed", "SyntaxError")
}

func (x supervisorTest) signals() {
	t := x.t
	worker := x.launch("--grace", "1h")
	x.python("fork.using(max_attempts=1).enqueue().result(); hold.using(max_attempts=1).enqueue()")
	x.await("hold", 1)
	check(t, process.Until(bounded(t), func() error { // a later signal ends the grace period
		if len(x.processes("stop")) > 0 {
			return nil
		}
		return cmp.Or(worker.Process.Signal(syscall.SIGTERM), fmt.Errorf("%s still runs", worker))
	}))
	_ = worker.Wait() // the last signal may have come during its exit

	worker = x.launch("--grace", "1h")
	x.await("hold", 2)
	check(t, syscall.Kill(-worker.Process.Pid, syscall.SIGINT)) // Ctrl-C reaches all processes, and is still one signal
	awaitHealth(t, x.probe+"/readyz", "503 .*stopping")
	awaitHealth(t, x.probe+"/livez", "200 ok")
	x.write(t, "release", "")
	check(t, worker.Wait())
	x.require("released", 1)

	check(t, x.launch().Process.Kill())
	x.await("stop", 3)
}

func (x supervisorTest) failedStarts() {
	t := x.t
	failWith(t, x.work("missing"), "there is no module missing")
	failWith(t, x.work("--health-listen", x.Nodes[0].Client), "cannot listen on")
	down := x.write(t, "database-down", "")
	failWith(t, x.work("--processes", "2"), "the database is down")
	check(t, os.Remove(down))

	worker := x.launch()
	x.write(t, "database-down", "")
	check(t, syscall.Kill(x.await("start-one", 1)[0], syscall.SIGKILL))
	awaitHealth(t, x.probe+"/readyz", "503 .*during its start")
	awaitHealth(t, x.probe+"/livez", "200 ok")
	check(t, os.Remove(down))
	awaitHealth(t, x.probe+"/readyz", "200 ok")
	x.terminate(worker)
}

func (x supervisorTest) program(name string, args ...string) *exec.Cmd {
	cmd := x.tool(x.t, name, args...)
	cmd.Env = append(cmd.Env, "QUEUE="+x.queue, "HOLDFAST_HEALTH_LISTEN="+x.probe)
	return cmd
}

func (x supervisorTest) work(flags ...string) *exec.Cmd {
	return x.program("holdfast-mq", append([]string{"app"}, flags...)...)
}

func (x supervisorTest) python(code string) {
	x.t.Helper()
	succeed(x.t, x.program("python", "-c", "from app import *; "+code))
}

// launch starts the command in a process group of its own, and waits until it is ready. It logs to the file "log".
func (x supervisorTest) launch(flags ...string) *exec.Cmd {
	t, cmd := x.t, x.work(flags...)
	t.Helper()
	log, err := os.Create(filepath.Join(x.dir, "log"))
	check(t, err)
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	check(t, cmp.Or(cmd.Start(), log.Close()))
	t.Cleanup(func() {
		_ = cmd.Wait() // fails if the test has waited
		if t.Failed() {
			t.Logf("log:\n%s\nevents:\n%s", x.read("log"), x.read("events"))
		}
	})
	awaitHealth(t, x.probe+"/readyz", "200 ok")
	return cmd
}

func (x supervisorTest) terminate(worker *exec.Cmd) {
	x.t.Helper()
	check(x.t, worker.Process.Signal(syscall.SIGTERM))
	check(x.t, worker.Wait())
}

func (x supervisorTest) read(name string) string {
	data, err := os.ReadFile(filepath.Join(x.dir, name))
	check(x.t, err)
	return string(data)
}

// processes returns the process ID of each occurrence of an event.
func (x supervisorTest) processes(event string) (pids []int) {
	for _, match := range regexp.MustCompile(`(?m)^`+event+` (\d+)\n`).FindAllStringSubmatch(x.read("events"), -1) {
		pid, err := strconv.Atoi(match[1])
		check(x.t, err)
		pids = append(pids, pid)
	}
	return pids
}

func (x supervisorTest) require(event string, count int) {
	x.t.Helper()
	if len(x.processes(event)) != count {
		x.t.Fatalf("want %d of %q:\n%s", count, event, x.read("events"))
	}
}

func (x supervisorTest) await(event string, count int) (pids []int) {
	x.t.Helper()
	check(x.t, process.Until(bounded(x.t), func() error {
		pids = x.processes(event)
		if len(pids) < count {
			return fmt.Errorf("got %d of %q, want %d", len(pids), event, count)
		}
		return nil
	}))
	return pids
}

func (x supervisorTest) awaitExit(pid int) {
	x.t.Helper()
	check(x.t, process.Until(bounded(x.t), func() error {
		if syscall.Kill(pid, 0) == nil {
			return fmt.Errorf("the process %d still runs", pid)
		}
		return nil
	}))
}

// awaitHealth repeats a request until its status code and body match a pattern.
func awaitHealth(t *testing.T, address, pattern string) {
	t.Helper()
	ctx := bounded(t)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address, http.NoBody)
	check(t, err)
	check(t, process.Until(ctx, func() error {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(response.Body)
		check(t, cmp.Or(err, response.Body.Close()))
		if got := fmt.Sprintf("%d %s", response.StatusCode, body); !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("%s replied %q, want %q", address, got, pattern)
		}
		return nil
	}))
}
