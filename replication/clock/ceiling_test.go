package clock

import (
	"testing"
	"time"
)

func TestCeilingIsNeverBelowTheBootTime(t *testing.T) {
	t.Parallel()
	const µs = time.Microsecond
	boot, wall, calls := time.Hour, time.Unix(1e9, 0), 0
	ceiling := Ceiling(func() time.Duration {
		calls++
		return boot
	}, func() time.Time { return wall })
	for _, step := range []struct {
		name       string
		boot, wall time.Duration // how far each clock moves
		calls      int
	}{
		{"first use", 0, 0, 1},
		{"soon after", 400 * µs, 400 * µs, 1},
		{"a little later", 400 * µs, 400 * µs, 1},
		{"after a millisecond", 400 * µs, 400 * µs, 2},
		{"a suspend", time.Minute, time.Minute, 3},
		{"the wall clock is set back", 10 * µs, -time.Second, 4},
		{"the wall clock stands still", 10 * µs, 0, 5},
	} {
		boot, wall = boot+step.boot, wall.Add(step.wall)
		if got := ceiling(); got != boot || calls != step.calls {
			t.Errorf("%s: %v after %d calls, want %v after %d", step.name, got, calls, boot, step.calls)
		}
	}
}
