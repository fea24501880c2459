package work

import (
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

const (
	// killAfter is the time from SIGTERM to SIGKILL.
	killAfter = 10 * time.Second
	// outputWait is how long the children of a process that has exited may keep its output open before they are stopped.
	outputWait = time.Second
)

// A process is the process group of one job.
type process struct {
	cmd     *exec.Cmd
	pipes   []*os.File    // our ends
	exited  chan struct{} // closed when the leader has exited, and err is set
	drained chan struct{} // closed when, in addition, its output has ended
	err     error
}

// startProcess starts a process with input on descriptor 0, and one reader for each of the descriptors from 1 on.
func startProcess(argv, env []string, input []byte, readers []func(io.Reader)) (*process, error) {
	p := &process{exited: make(chan struct{}), drained: make(chan struct{})}
	var theirs []*os.File
	defer func() { closeAll(theirs) }()
	for fd := range len(readers) + 1 {
		ours, their, err := os.Pipe()
		if err != nil {
			closeAll(p.pipes)
			return nil, err
		}
		if fd == 0 {
			ours, their = their, ours
		}
		p.pipes, theirs = append(p.pipes, ours), append(theirs, their)
	}
	p.cmd = exec.Command(argv[0], argv[1:]...) //nolint:gosec,noctx // the operator's program; stop ends its whole group
	p.cmd.Env, p.cmd.SysProcAttr = env, processAttributes()
	p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr, p.cmd.ExtraFiles = theirs[0], theirs[1], theirs[2], theirs[3:]
	if err := p.cmd.Start(); err != nil {
		closeAll(p.pipes)
		return nil, err
	}
	go func() {
		_, _ = p.pipes[0].Write(input) // the process need not read it
		closeAll(p.pipes[:1])
	}()
	var reading sync.WaitGroup
	for i, read := range readers {
		reading.Go(func() { read(p.pipes[i+1]) })
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.exited)
		reading.Wait()
		close(p.drained)
	}()
	return p, nil
}

func (p *process) awaitOutput() {
	select {
	case <-p.drained:
	case <-time.After(outputWait):
	}
}

// stop ends what is left of the group, and returns when the readers have finished.
func (p *process) stop() {
	// Pipes tell whether children are still working. A signal would also find zombies, which a container may never reap.
	if group := -p.cmd.Process.Pid; syscall.Kill(group, syscall.SIGTERM) == nil {
		select {
		case <-p.drained:
		case <-time.After(killAfter):
		}
		_ = syscall.Kill(group, syscall.SIGKILL) // fails if the group is empty
	}
	select {
	case <-p.drained:
	case <-time.After(killAfter): // a child has left the group, and holds a pipe
	}
	closeAll(p.pipes)
	<-p.drained
}

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close() // a pipe, which may be closed already
	}
}
