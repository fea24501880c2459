package work

import "syscall"

// processAttributes gives a process its own group. It is killed with the worker, because its job then runs again elsewhere.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
