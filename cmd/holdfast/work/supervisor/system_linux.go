package supervisor

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// executablePath returns a path that names this very program, even after an upgrade has replaced its file.
func executablePath() string {
	const self = "/proc/self/exe"
	if _, err := os.Stat(self); err != nil {
		return os.Args[0]
	}
	return self
}

func adoptOrphans() {
	_ = os.WriteFile("/proc/self/comm", []byte(processName), 0) // only for ps and top
	// Only an emulator lacks this, and there the process group is still tracked.
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
}

func programAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// hasOwnProc reports whether /proc is mounted, and uses the process IDs of this process's namespace.
func hasOwnProc() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid())
}

type procStat struct {
	state              string
	pid, parent, group int
}

// readStat returns only the ID for a process that is gone.
func readStat(pid int) procStat {
	s := procStat{pid: pid}
	data, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	_, _ = fmt.Sscan(string(data[bytes.LastIndexByte(data, ')')+1:]), &s.state, &s.parent, &s.group)
	return s
}

func isSuspended(pid int) bool { return readStat(pid).state == "T" && hasOwnProc() }

// descendantsOutside returns the descendants of this process that are not in a group.
func descendantsOutside(group int) (pids []int) {
	if !hasOwnProc() {
		return nil
	}
	entries, _ := os.ReadDir("/proc")
	children := map[int][]procStat{}
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			s := readStat(pid)
			children[s.parent] = append(children[s.parent], s)
		}
	}
	for queue := children[os.Getpid()]; len(queue) > 0; queue = queue[1:] {
		queue = append(queue, children[queue[0].pid]...)
		if queue[0].group != group {
			pids = append(pids, queue[0].pid)
		}
	}
	return pids
}
