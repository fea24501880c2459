package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
)

// process is one node, run as a child process of this program.
type process struct {
	id   string
	dir  string // holds data/ and log
	args []string

	client, admin string // addresses

	current atomic.Pointer[execution] // nil before the first start
}

// execution is one run of a process.
type execution struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed after the exit, when err is set
	err    error
}

func (p *process) logFile() string { return filepath.Join(p.dir, "log") }

// getAdmin requests a path from the node's admin listener.
func (p *process) getAdmin(ctx context.Context, path string, out any) error {
	return (&operate.Flags{Admin: p.admin, Timeout: localReply}).Get(ctx, path, out)
}

// startProcess starts the process; its output is appended to its log file.
func (p *process) startProcess(ctx context.Context, program string) error {
	if err := os.MkdirAll(p.dir, 0o750); err != nil {
		return err
	}
	log, err := os.OpenFile(p.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	// The process is not bound to ctx. stopProcess and killProcess end it, and wait for it.
	cmd := exec.CommandContext(context.WithoutCancel(ctx), program, p.args...) //nolint:gosec // this program
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.Env = childEnvironment()
	cmd.SysProcAttr = processAttributes()
	if err := cmd.Start(); err != nil {
		return errors.Join(fmt.Errorf("start %s: %w", p.id, err), log.Close())
	}
	r := &execution{cmd: cmd, exited: make(chan struct{})}
	p.current.Store(r)
	go func() {
		defer close(r.exited)
		r.err = errors.Join(cmd.Wait(), log.Close())
	}()
	return nil
}

// childEnvironment is the environment without settings of a node.
func childEnvironment() []string {
	var out []string
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "HOLDFAST_") {
			out = append(out, v)
		}
	}
	return out
}

// currentExecution returns the current execution, or nil if the process is not running.
func (p *process) currentExecution() *execution {
	r := p.current.Load()
	if r == nil {
		return nil
	}
	select {
	case <-r.exited:
		return nil
	default:
		return r
	}
}

// killProcess simulates a crash with SIGKILL, and waits for the process to exit.
func (p *process) killProcess() error {
	r := p.currentExecution()
	if r == nil {
		return fmt.Errorf("%s is not running", p.id)
	}
	if err := r.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill %s: %w", p.id, err)
	}
	<-r.exited
	return nil
}

// stopProcess shuts the process down with SIGTERM, and kills it if ctx ends. An exit
// code other than 0 is an error.
func (p *process) stopProcess(ctx context.Context) error {
	r := p.currentExecution()
	if r == nil {
		return nil
	}
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop %s: %w", p.id, err)
	}
	select {
	case <-r.exited:
		if r.err != nil {
			return fmt.Errorf("%s: %w; its log is %s", p.id, r.err, p.logFile())
		}
		return nil
	case <-ctx.Done():
		return errors.Join(fmt.Errorf("%s did not stop in time", p.id), p.killProcess())
	}
}
