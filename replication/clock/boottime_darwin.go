package clock

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Boottime returns the time since boot, including time asleep, which Go's monotonic clock leaves out. On macOS that
// is CLOCK_MONOTONIC_RAW; unlike its Linux namesake it keeps counting during sleep. Without the clock the result is 0.
func Boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts); err != nil {
		return 0
	}
	return time.Duration(ts.Nano())
}

// BootID returns the id of this boot of the machine.
func BootID() (string, error) {
	id, err := unix.Sysctl("kern.bootsessionuuid")
	if err != nil {
		return "", fmt.Errorf("read boot id: %w", err)
	}
	return id, nil
}
