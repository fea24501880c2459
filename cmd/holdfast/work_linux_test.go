package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A workChild is "holdfast work" in a process of its own.
type workChild struct {
	*workProcess // only its log

	cmd     *exec.Cmd
	logPipe io.Closer
}

// spawn runs a shell script for each job. The shell command setup comes before the worker's start.
func (w workTest) spawn(setup, flags, script string) *workChild {
	args := append([]string{"-c", setup + `; exec "$@"`, "sh", os.Args[0], "work", "Q", "--server", w.url}, strings.Fields(flags)...)
	c := &workChild{workProcess: &workProcess{test: w}, cmd: exec.Command("sh", append(args, "--", "sh", "-c", script)...)}
	log, err := c.cmd.StderrPipe()
	w.must(err)
	w.must(c.cmd.Start())
	c.logPipe = log
	go func() { _, _ = io.Copy(c, log) }()
	w.t.Cleanup(func() {
		_ = c.cmd.Process.Kill()
		_ = c.cmd.Wait()
		if w.t.Failed() {
			w.t.Logf("the worker printed:\n%.5000s", c.log())
		}
	})
	return c
}

// toolsScript starts four tools: in the job's group, in a new session, as an orphan in a new session without the job's
// variables and pipes, and one that ignores SIGTERM if $STUBBORN is set. It prints their IDs once they are in place.
const toolsScript = `
	tool='echo "<pid $$>" >&2; exec sleep 3600 <&- >&- 2>&- 3>&-'
	{
		sh -c "$tool" &
		setsid sh -c "$tool" &
		(env -i PATH="$PATH" setsid sh -c "$tool" &)
		sh -c "${STUBBORN:+trap '' TERM;} $tool" &
	} 2>&1 | head -n 4 >&2
`

func toolIDs(p *workProcess) (pids []int) {
	p.awaitLog("<pid ", 4)
	for _, match := range regexp.MustCompile(`<pid (\d+)>`).FindAllStringSubmatch(p.log(), -1) {
		pid, _ := strconv.Atoi(match[1])
		pids = append(pids, pid)
	}
	return pids
}

// processState returns the letter that ps shows, or "" if the process is gone. A zombie is not gone.
func processState(pid int) string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, fields, _ := strings.Cut(string(stat), ") ")
	return fields[:min(len(fields), 1)]
}

func (w workTest) awaitState(pids []int, want string) {
	w.t.Helper()
	poll.Until(w.t, func() error {
		for _, pid := range pids {
			if got := processState(pid); got != want {
				return fmt.Errorf("process %d has the state %q, want %q", pid, got, want)
			}
		}
		return nil
	})
}

func TestWorkLeavesNoProcessWhenAJobEnds(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.publish("", nil)
	p := w.work("", toolsScript)
	p.awaitLog(": done", 1)
	for _, pid := range toolIDs(p) {
		if state := processState(pid); state != "" {
			t.Errorf("process %d is left in the state %s", pid, state)
		}
	}
}

func TestWorkProcessesFollowASuspendedOrKilledWorker(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.publish("", nil)
	c := w.spawn("export STUBBORN=1", "", toolsScript+"sleep 3600")
	tools := toolIDs(c.workProcess)
	for _, step := range []struct {
		signal syscall.Signal
		state  string
	}{{syscall.SIGSTOP, "T"}, {syscall.SIGCONT, "S"}, {syscall.SIGKILL, ""}} {
		w.must(c.cmd.Process.Signal(step.signal))
		w.awaitState(tools, step.state)
	}
}

// The wrapper dies at once, and its tool has none of the job's pipes.
func TestWorkGivesAToolTimeToStop(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	w.publish("", nil)
	cleaned := filepath.Join(t.TempDir(), "cleaned")
	p := w.work("--grace 0s", `sh -c '
		trap "sleep 0.3; touch $0; exit" TERM
		echo "<started>" >&2; exec >/dev/null 2>&1 3>&-
		while :; do sleep 0.1; done' "$0" & wait`, cleaned)
	p.awaitLog("<started>", 1)
	p.stop()
	if _, err := os.Stat(cleaned); err != nil {
		t.Errorf("the tool did not finish its cleanup: %v", err)
	}
}

func TestWorkShutsDownWhenItsTerminalOrLogCloses(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "--max-deliver 1")
	for i, disturb := range []func(*workChild){
		func(c *workChild) {
			w.must(c.cmd.Process.Signal(syscall.SIGHUP))
			c.awaitLog("Stopping.", 1)
			w.must(c.cmd.Process.Signal(syscall.SIGHUP))
		},
		func(c *workChild) { w.must(c.logPipe.Close()); w.must(c.cmd.Process.Signal(os.Interrupt)) },
		func(c *workChild) { w.must(c.logPipe.Close()) },
	} {
		finish := filepath.Join(t.TempDir(), "finish")
		w.publish(finish, nil)
		c := w.spawn(":", "--grace 1h", `f=$(cat); until [ -e "$f" ]; do echo "<running>" >&2; sleep 0.05; done; echo end >&2`)
		c.awaitLog("<running>", 1)
		disturb(c)
		w.must(os.WriteFile(finish, nil, 0o600))
		if err, job := c.cmd.Wait(), w.job(jsapi.VerbJobInfo, i+1); err != nil || job.State != jsapi.JobDone {
			t.Errorf("case %d: the worker ended with %v, and its job is %s", i, err, job.State)
		}
	}
}

func TestWorkReturnsJobsWhileItLacksDescriptors(t *testing.T) {
	t.Parallel()
	const jobs = 20
	w := startWorkTest(t, "--max-deliver 1")
	finish := filepath.Join(t.TempDir(), "finish")
	for range jobs {
		w.publish(finish, nil)
	}
	c := w.spawn("ulimit -n 40", "--concurrency 20", `f=$(cat); until [ -e "$f" ]; do sleep 0.1; done`)
	c.awaitLog("too many open files; if this repeats, lower --concurrency", 1)
	w.must(os.WriteFile(finish, nil, 0o600))
	c.awaitLog(": done", jobs)
}
