package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// buildDrivers prepares the load generators of the contenders, and returns their commands, which lack the server's address.
func buildDrivers(ctx context.Context, root string, all []contender) (map[string][]string, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	var (
		peerbench = filepath.Join(root, "bin", "compared", "peerbench")
		script    = filepath.Join(root, "testenv", "clients", "jobbench")
		python    = os.Getenv("PYTHON")
	)
	commands := map[string][]string{}
	var builds []string // shell commands
	for _, c := range all {
		switch c.name {
		case "go", "three", "holdfast", "baseline", "river", "asynq":
			commands[c.name] = []string{peerbench, strings.Replace(string(c.kind), "baseline", "holdfast", 1)}
			builds = append(builds, "go build -C testenv/bench/peerbench -o ../../../bin/compared/peerbench .")
		case "typescript":
			commands[c.name] = []string{"node", script + ".mjs", string(c.kind)}
			builds = append(builds, "make clients/js/node_modules/.package-lock.json && cd clients/js && npm run build")
		case "graphile", "bullmq":
			commands[c.name] = []string{"node", script + ".mjs", string(c.kind)}
			builds = append(builds, "make testenv/clients/node_modules/.package-lock.json")
		case "python", "celery", "broker":
			commands[c.name] = []string{
				"env", "PYTHONPATH=" + filepath.Join(root, "clients", "python", "src"),
				cmp.Or(python, filepath.Join(root, ".cache", "venv", "bin", "python")), script + ".py",
				strings.Replace(c.name, "python", "holdfast", 1),
			}
			if python == "" {
				builds = append(builds, "make clients-python")
			}
		}
	}
	slices.Sort(builds)
	for _, build := range slices.Compact(builds) {
		cmd := exec.CommandContext(ctx, "sh", "-c", build)
		cmd.Dir = root
		if text, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%s: %w\n%s", build, err, text)
		}
	}
	return commands, nil
}

// A driver is a load generator, which runs as a process for a whole round. ./peerbench describes the protocol.
type driver struct {
	cmd      *exec.Cmd
	requests *json.Encoder
	replies  *json.Decoder
}

func startDriver(ctx context.Context, command []string) (*driver, error) {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &driver{cmd, json.NewEncoder(in), json.NewDecoder(out)}, nil
}

func (d *driver) do(ctx context.Context, s step) (res stepResult, err error) {
	spare := context.AfterFunc(ctx, d.kill)
	defer spare()
	err = d.requests.Encode(s)
	if err == nil {
		err = d.replies.Decode(&res)
	}
	if err != nil {
		err = fmt.Errorf("the load generator did not reply to %s: %w", s.Op, errors.Join(err, ctx.Err()))
	}
	return res, err
}

// kill ends the process group, which includes Celery's workers.
func (d *driver) kill() { _ = syscall.Kill(-d.cmd.Process.Pid, syscall.SIGKILL) } // it may have ended already

func (d *driver) stop() {
	d.kill()
	_ = d.cmd.Wait() // reports the signal
}
