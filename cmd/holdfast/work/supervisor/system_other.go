//go:build !linux

package supervisor

import (
	"cmp"
	"os"
	"syscall"
)

func executablePath() string {
	path, _ := os.Executable()
	return cmp.Or(path, os.Args[0])
}

func adoptOrphans() {}

func programAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

func isSuspended(int) bool { return false }

func descendantsOutside(int) []int { return nil }
