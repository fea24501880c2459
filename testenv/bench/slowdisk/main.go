//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// listenerFD is the supervisor's descriptor of the filter's notifications, and supervisorFlag selects that role.
const (
	listenerFD     = 3
	supervisorFlag = "--supervise"
)

// A notification is struct seccomp_notif, and a response is struct seccomp_notif_resp.
type (
	notification struct {
		id uint64
		_  [72]byte
	}
	response struct {
		id    uint64
		_     int64
		_     int32
		flags uint32
	}
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "slowdisk:", err)
		os.Exit(1) //nolint:forbidigo // main
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errors.New("want the arguments DELAY PROGRAM [ARGUMENT…]")
	}
	delay, err := time.ParseDuration(args[0])
	if err != nil {
		return err
	}
	runtime.LockOSThread() // the filter, the timer slack and the parent's death signal belong to a thread
	if args[1] == supervisorFlag {
		return supervise(delay)
	}
	program, err := exec.LookPath(args[1])
	if err != nil {
		return err
	}
	listener, err := installFilter()
	if err != nil {
		return fmt.Errorf("installing the seccomp filter, which needs Linux 5.19: %w", err)
	}
	supervisor := exec.Command("/proc/self/exe", args[0], supervisorFlag) //nolint:noctx // it ends with the program
	supervisor.Stderr = os.Stderr
	supervisor.ExtraFiles = []*os.File{listener}
	started := make(chan error)
	// Another thread starts the supervisor, which must not inherit the filter: it ends when the filter has no users.
	go func() { started <- supervisor.Start() }()
	if err := errors.Join(<-started, unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)); err != nil {
		return err
	}
	return unix.Exec(program, args[1:], os.Environ())
}

// installFilter suspends this thread's sync calls until they are answered through the returned file.
func installFilter() (*os.File, error) {
	const jumpIfEqual, result = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
	code := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: result, K: unix.SECCOMP_RET_ALLOW},
		{Code: result, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	// Without WAIT_KILLABLE_RECV, each of the Go runtime's signals would restart the delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	filter := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&filter)))
	if errno != 0 {
		return nil, errno
	}
	return os.NewFile(fd, "seccomp"), nil
}

// A waitingCall is a suspended system call.
type waitingCall struct {
	id  uint64
	due time.Time
}

// supervise lets each call continue after the delay. It waits in ppoll, because Go's timers round to milliseconds.
func supervise(delay time.Duration) error {
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0); err != nil {
		return err
	}
	var waiting []waitingCall // ordered by due time, because the delay is constant
	for {
		for len(waiting) > 0 && time.Until(waiting[0].due) <= 0 {
			reply := response{id: waiting[0].id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			_ = ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&reply)) // fails if the caller was killed
			waiting = waiting[1:]
		}
		var timeout *unix.Timespec
		if len(waiting) > 0 {
			timeout = new(unix.NsecToTimespec(max(time.Until(waiting[0].due).Nanoseconds(), 0)))
		}
		listener := []unix.PollFd{{Fd: listenerFD, Events: unix.POLLIN}}
		_, err := unix.Ppoll(listener, timeout, nil)
		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return err
		case listener[0].Revents&unix.POLLIN != 0:
			var call notification
			// This fails if a signal has interrupted the call, which then starts again.
			if ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) == 0 {
				waiting = append(waiting, waitingCall{call.id, time.Now().Add(delay)})
			}
		case listener[0].Revents&(unix.POLLHUP|unix.POLLNVAL) != 0:
			return nil
		}
	}
}

func ioctl(request uintptr, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, listenerFD, request, uintptr(argument))
	return errno
}
