package demo

import "syscall"

// processAttributes keeps terminal signals from the child, since the parent forwards them, and kills the child
// if the parent dies.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
