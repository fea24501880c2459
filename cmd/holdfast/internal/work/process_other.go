//go:build !linux

package work

import "syscall"

// processAttributes gives a process its own group.
func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
