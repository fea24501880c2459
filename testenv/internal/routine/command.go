package routine

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
)

// jobScript sleeps for the length of its job, and writes "ACTION JOB ATTEMPT" before and after.
const jobScript = `IFS=' "' read -r _ _ id ms _
echo "started $id $JOB_ATTEMPT" >&2
sleep "$((ms / 1000)).$(printf %03d $((ms % 1000)))" || exit
echo "finished $id $JOB_ATTEMPT" >&2`

// StartCommand returns a StartWorker for "holdfast work" with its default settings. holdfast is the path of the binary.
func StartCommand(holdfast string) StartWorker {
	return startProgram(holdfast, func(c WorkerConfig) []string {
		return []string{"work", c.Queue, "--consumer", c.Consumer, "--server", c.URLs, "--", "sh", "-c", jobScript}
	})
}

// StartLibrary returns a StartWorker for clients/go. load is the path of a build of testenv/clients/programs/load, which
// runs the jobs of the subject jobs.run in the queue JOBS.
func StartLibrary(load string) StartWorker {
	return startProgram(load, func(c WorkerConfig) []string { return []string{"routine", c.URLs} })
}

// startProgram runs a worker that writes "Waiting for jobs" and then its actions to standard error, and drains at SIGTERM.
func startProgram(path string, args func(WorkerConfig) []string) StartWorker {
	return func(ctx context.Context, c WorkerConfig) (Worker, error) {
		cmd := exec.CommandContext(ctx, path, args(c)...)
		stderr, err := cmd.StderrPipe()
		if err != nil {
			return nil, err
		}
		if err := cmd.Start(); err != nil {
			return nil, err
		}
		log := bufio.NewScanner(stderr)
		if !log.Scan() || !strings.HasPrefix(log.Text(), "Waiting for jobs") {
			_ = cmd.Process.Kill() // it has probably exited
			return nil, errors.Join(fmt.Errorf("%s: %s", path, cmp.Or(log.Text(), "no output")), cmd.Wait())
		}
		w := &stoppable{func() { _ = cmd.Process.Signal(syscall.SIGTERM) }, make(chan struct{})}
		go func() {
			defer close(w.done)
			for log.Scan() {
				recordLine(c, log.Text())
			}
			if cmd.Wait() != nil {
				c.Record(Failed, 0, 0)
			}
		}()
		return w, nil
	}
}

func recordLine(c WorkerConfig, line string) {
	var (
		action       Action
		job, attempt int
	)
	switch _, err := fmt.Sscanf(line, "%s %d %d", &action, &job, &attempt); {
	case err == nil && (action == Started || action == Finished):
		c.Record(action, job, attempt)
	case strings.HasPrefix(line, "Disconnected"):
		c.Record(Disconnected, 0, 0)
	case strings.HasPrefix(line, "Reconnected"):
		c.Record(Reconnected, 0, 0)
	}
}
