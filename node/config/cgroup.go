package config

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// cgroupMemory returns the lower of the limits at which the kernel kills and throttles this process, or math.MaxInt64.
func cgroupMemory() int64 {
	return min(systemMemory(memlimit.FromCgroup), throttleLimit(os.DirFS("/")))
}

// throttleLimit returns the lowest memory.high, which is systemd's MemoryHigh, of this process's cgroup and its ancestors.
// Package memlimit reads only memory.max.
func throttleLimit(root fs.FS) int64 {
	limit := int64(math.MaxInt64)
	memberships, _ := fs.ReadFile(root, "proc/self/cgroup") // only Linux has it
	_, group, _ := strings.Cut(string(memberships), "0::/")
	group, _, _ = strings.Cut(group, "\n")
	const mount = "sys/fs/cgroup"
	for dir := path.Join(mount, group); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
		text, _ := fs.ReadFile(root, path.Join(dir, "memory.high")) // missing without the memory controller
		if high, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && high > 0 {
			limit = min(limit, high)
		}
	}
	return limit
}
