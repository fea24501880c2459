package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const megabyte = 1e6

// Fields of /proc/PID/status.
const (
	currentRSS = "VmRSS:"
	peakRSS    = "VmHWM:"
)

// largestRSS returns the highest value of a memory field among the processes, in megabytes.
func largestRSS(pids []int, field string) (float64, error) {
	var most float64
	for _, pid := range pids {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, err
		}
		_, after, _ := strings.Cut(string(status), field)
		var kib float64
		if _, err := fmt.Sscan(after, &kib); err != nil {
			return 0, fmt.Errorf("%s of process %d: %w", field, pid, err)
		}
		most = max(most, kib*1024/megabyte)
	}
	return most, nil
}

// diskUse returns the space allocated to the files below dir, in megabytes. Hard links count once.
func diskUse(dir string) (float64, error) {
	blocks := map[uint64]int64{} // by inode
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var stat syscall.Stat_t
		if err == nil {
			err = syscall.Lstat(path, &stat)
		}
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil // the server removed it meanwhile
		}
		blocks[stat.Ino] = stat.Blocks
		return err
	})
	var total int64
	for _, n := range blocks {
		total += n
	}
	return float64(total) * 512 / megabyte, err
}

// deviceBytesWritten returns the bytes that all processes have written to the device of dir. The counters of a process
// would be wrong, because they count a whole large folio for each small write.
func deviceBytesWritten(dir string) (uint64, error) {
	const sectorsWrittenField, sectorBytes = 6, 512
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return 0, err
	}
	device := uint64(stat.Dev) //nolint:unconvert // it has another type on macOS
	counters, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return 0, fmt.Errorf("%s is not directly on a block device; give another --dir: %w", dir, err)
	}
	sectors, err := strconv.ParseUint(strings.Fields(string(counters))[sectorsWrittenField], 10, 64)
	return sectors * sectorBytes, err
}
