package supervisor

import (
	"errors"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const (
	// marker is the variable that makes a process a supervisor. Programs do not inherit it.
	marker = "HOLDFAST_INTERNAL_SUPERVISOR"
	// processName lacks "holdfast", so that killing the worker by name spares it.
	processName = "job-supervisor"
	// killAfter is the time from SIGTERM to SIGKILL.
	killAfter = 10 * time.Second
	// pollEvery paces the checks that no signal announces.
	pollEvery = 250 * time.Millisecond
)

// Starting here saves each supervisor the memory of most other packages' initialization, and works in test binaries. It also
// keeps servePrograms on the main thread, whose exit would trigger the programs' parent-death signal.
func init() { //nolint:gochecknoinits // see above
	if len(os.Args) == 1 && os.Getenv(marker) != "" {
		servePrograms()
		syscall.Exit(0)
	}
}

// servePrograms runs the programs that the worker sends on standard input, until that closes.
func servePrograms() {
	conn, err := connectSocket(os.Stdin)
	if err != nil {
		return
	}
	adoptOrphans()
	// A service manager may send these to every process. Ignoring them would be inherited by the programs.
	wake := make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGCHLD, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) {
			signal.Notify(wake, s)
		}
	}
	requests := make(chan message)
	go func() {
		defer close(requests)
		for m, err := receiveMessage(conn); err == nil; m, err = receiveMessage(conn) {
			requests <- m
		}
	}()
	for m := range requests {
		if m.kind != msgRun {
			continue
		}
		t := tree{conn: conn}
		if errno := t.startProgram(m); errno != 0 {
			t.reportEvent(msgFailed, int(errno))
			continue
		}
		t.reportEvent(msgStarted, t.leader)
		t.superviseProcesses(requests, wake)
		t.reportEvent(msgEnded, 0)
	}
}

// A tree is the processes of one program.
type tree struct {
	conn      *net.UnixConn
	leader    int // also the ID of the group
	suspended bool
}

func (t *tree) reportEvent(kind byte, value int) {
	_ = message{kind: kind, value: value}.send(t.conn) // if the worker is gone, the requests end too
}

func (t *tree) startProgram(m message) syscall.Errno {
	attributes := &syscall.ProcAttr{Env: m.words[1+m.value:], Sys: programAttributes()}
	for _, fd := range m.files {
		attributes.Files = append(attributes.Files, uintptr(fd))
	}
	var err error
	t.leader, err = syscall.ForkExec(m.words[0], m.words[1:1+m.value], attributes) //nolint:gosec // the operator's program
	for _, fd := range m.files {
		_ = syscall.Close(fd)
	}
	errno, _ := errors.AsType[syscall.Errno](err) // it returns no other kind
	return errno
}

// superviseProcesses returns when no process is left.
func (t *tree) superviseProcesses(requests <-chan message, wake <-chan os.Signal) {
	poll := time.NewTicker(pollEvery)
	defer poll.Stop()
	var deadline <-chan time.Time
	for kill := false; t.reapProcesses(); {
		if kill { // repeatedly, because a process may have forked since the last time
			t.signalProcesses(syscall.SIGKILL)
		}
		select {
		case _, open := <-requests:
			if !open {
				kill, requests = true, nil
			} else if deadline == nil {
				deadline = time.After(killAfter)
				t.signalProcesses(syscall.SIGTERM, syscall.SIGCONT)
			}
		case <-deadline:
			kill = true
		case <-poll.C:
			t.followWorker()
		case <-wake:
		}
	}
}

// followWorker suspends the processes while the worker is suspended, because it then renews no lease.
func (t *tree) followWorker() {
	was := t.suspended
	t.suspended = isSuspended(os.Getppid())
	if t.suspended && !was {
		t.signalProcesses(syscall.SIGSTOP)
	} else if was && !t.suspended {
		t.signalProcesses(syscall.SIGCONT)
	}
}

// reapProcesses collects the processes that have exited, and reports whether any is left.
func (t *tree) reapProcesses() bool {
	for {
		var status syscall.WaitStatus
		switch pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil); {
		case errors.Is(err, syscall.ECHILD): // without a subreaper, the group can have members that are not descendants
			return syscall.Kill(-t.leader, 0) == nil
		case pid == 0:
			return true
		case pid == t.leader:
			t.reportEvent(msgExited, int(status))
		}
	}
}

// signalProcesses sends each signal once to every process. An error means that the process has exited, or belongs to
// another user.
func (t *tree) signalProcesses(signals ...syscall.Signal) {
	for _, s := range signals {
		_ = syscall.Kill(-t.leader, s)
		for _, pid := range descendantsOutside(t.leader) {
			_ = syscall.Kill(pid, s)
		}
	}
}
