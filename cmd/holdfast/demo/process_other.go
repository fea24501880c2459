//go:build !linux

package demo

import "syscall"

// processAttributes keeps terminal signals from the child, since the parent forwards them.
func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
