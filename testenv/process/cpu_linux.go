package process

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// CPUSeconds returns the processor time that some processes have used.
func CPUSeconds(pids ...int) (seconds float64, _ error) {
	const userField, ticksPerSecond = 11, 100
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0, err
		}
		_, fields, _ := strings.Cut(string(stat), ") ")
		for _, field := range strings.Fields(fields)[userField : userField+2] {
			ticks, _ := strconv.ParseFloat(field, 64)
			seconds += ticks / ticksPerSecond
		}
	}
	return seconds, nil
}
