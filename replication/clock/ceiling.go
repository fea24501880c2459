package clock

import (
	"sync/atomic"
	"time"
)

// ceilingAge is for how long one reading of the boot time is extrapolated.
const ceilingAge = time.Millisecond

// Ceiling returns a function whose result is never below that of boottime, which is a system call, and that calls it
// at most once a millisecond. In between it adds the time that has passed on the monotonic or the wall clock, whichever
// is more: the first is never set back, and the second also runs while the machine is suspended. now is time.Now.
func Ceiling(boottime func() time.Duration, now func() time.Time) func() time.Duration {
	type sample struct {
		before time.Time
		boot   time.Duration
	}
	var last atomic.Pointer[sample]
	return func() time.Duration {
		s := last.Load()
		at := now()
		if s != nil {
			monotonic, wall := at.Sub(s.before), time.Duration(at.UnixNano()-s.before.UnixNano())
			if passed := max(monotonic, wall); passed < ceilingAge && min(monotonic, wall) > 0 {
				return s.boot + passed
			}
		}
		s = &sample{at, boottime()}
		last.Store(s)
		return s.boot
	}
}
