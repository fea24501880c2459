package supervisor

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// abandonAfter is how long processes may survive SIGKILL before Stop abandons them.
const abandonAfter = 3 * time.Second

// ErrLost means that a supervisor was killed, or could not get the threads or the memory that it needs.
var ErrLost = errors.New("the job's supervisor process has died")

// A Pool starts programs, and keeps the idle supervisors. The zero value is ready for concurrent use.
type Pool struct {
	mu   sync.Mutex
	idle []*supervisor
}

// A supervisor is the worker's end of a supervisor process.
type supervisor struct {
	pid  int
	conn *net.UnixConn
}

func spawnSupervisor() (*supervisor, error) {
	syscall.ForkLock.RLock() // no other child may inherit an end, or it would hide the worker's death
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(pair[0])
		syscall.CloseOnExec(pair[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "supervisor"), os.NewFile(uintptr(pair[1]), "worker")
	defer func() { _, _ = ours.Close(), theirs.Close() }() // both have been copied
	conn, err := connectSocket(ours)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(executablePath()) //nolint:gosec,noctx // this program, which exits when conn closes
	cmd.Args = []string{processName}
	cmd.Env = append(os.Environ(), marker+"=1", "GOMAXPROCS=1")
	cmd.Stdin = theirs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // signals to the worker's group must not reach it
	if err := cmd.Start(); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("starting a supervisor: %w", err)
	}
	s := &supervisor{cmd.Process.Pid, conn}
	_ = cmd.Process.Release() // saves a descriptor
	return s, nil
}

// close makes the supervisor kill its processes, and waits for its exit.
func (s *supervisor) close() {
	_ = s.conn.Close()
	_, _ = syscall.Wait4(s.pid, nil, 0, nil) // ReapOrphans may have been first
}

// takeIdle returns an idle supervisor, or nil.
func (p *Pool) takeIdle() (s *supervisor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		s, p.idle = p.idle[last], p.idle[:last]
	}
	return s
}

func (p *Pool) putIdle(s *supervisor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, s)
}

// Close stops the idle supervisors.
func (p *Pool) Close() {
	var closing sync.WaitGroup
	for s := p.takeIdle(); s != nil; s = p.takeIdle() {
		closing.Go(s.close)
	}
	closing.Wait()
}

// Start runs a program with files as its descriptors from 0 on. Of two variables with one name, the last counts. The caller
// must call [Program.Stop].
func (p *Pool) Start(argv, env []string, files []*os.File) (*Program, error) {
	path, err := exec.LookPath(argv[0])
	if err != nil {
		return nil, err
	}
	run := message{kind: msgRun, value: len(argv)}
	run.words = append(append([]string{path}, argv...), (&exec.Cmd{Env: env}).Environ()...)
	for _, f := range files {
		run.files = append(run.files, int(f.Fd()))
	}
	s := p.takeIdle()
	if s == nil {
		s, err = spawnSupervisor()
		if err != nil {
			return nil, err
		}
	}
	var reply message
	err = run.send(s.conn)
	if err == nil {
		reply, err = receiveMessage(s.conn)
	}
	switch {
	case err != nil:
		s.close()
		return nil, ErrLost
	case reply.kind == msgFailed:
		s.close() // frees resources, which may be what is missing
		return nil, syscall.Errno(reply.value)
	}
	program := &Program{pool: p, supervisor: s, exited: make(chan struct{}), ended: make(chan error, 1)}
	go program.watchProcesses(reply.value)
	return program, nil
}

// A Program is a process and all those that it has started.
type Program struct {
	pool       *Pool
	supervisor *supervisor
	exited     chan struct{}
	err        error      // set when exited is closed
	ended      chan error // nil if no process is left
}

// An ExitError is the status of a program that has failed.
type ExitError struct{ syscall.WaitStatus }

func (e ExitError) Error() string {
	if e.Signaled() {
		return "signal: " + e.Signal().String()
	}
	return fmt.Sprint("exit status ", e.ExitStatus())
}

func (p *Program) watchProcesses(group int) {
	m, err := receiveMessage(p.supervisor.conn)
	if err != nil {
		p.err = ErrLost
	} else if m.value != 0 {
		p.err = ExitError{syscall.WaitStatus(m.value)}
	}
	close(p.exited)
	if err == nil {
		_, err = receiveMessage(p.supervisor.conn)
	}
	if err != nil {
		_ = syscall.Kill(-group, syscall.SIGKILL) // fails if the group is empty
	}
	p.ended <- err
}

// Exited is closed when the first process has exited.
func (p *Program) Exited() <-chan struct{} { return p.exited }

// Err waits for Exited, and returns nil, an [ExitError] or [ErrLost].
func (p *Program) Err() error {
	<-p.exited
	return p.err
}

// Stop sends SIGTERM to the processes that are left, and SIGKILL 10 s later. It returns as soon as all have exited, or
// with an error if it cannot confirm that they have.
func (p *Program) Stop() error {
	conn := p.supervisor.conn
	if len(p.ended) == 0 {
		_ = conn.SetReadDeadline(time.Now().Add(killAfter + abandonAfter))
		_ = message{kind: msgStop}.send(conn) // watchProcesses gets the error too
	}
	err := <-p.ended
	if err == nil {
		_ = conn.SetReadDeadline(time.Time{})
		p.pool.putIdle(p.supervisor)
		return nil
	}
	go p.supervisor.close()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.New("a process has survived SIGKILL; it may belong to another user, or wait for a device")
	}
	return ErrLost
}

// ReapOrphans collects every child of this process that exits, as process 1 must. It never returns.
func ReapOrphans() {
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	for {
		if pid, _ := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); pid <= 0 {
			<-exits
		}
	}
}
